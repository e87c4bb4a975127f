// Save figures as SVG or PNG files. They have the light color scheme on white, whatever the page has.
const { lightValue, saveButtons } = (() => {
  const SVG = document.querySelector('svg')?.namespaceURI;
  const PNG_SCALE = 4; // pixels per point, which prints at about 300 dpi
  const MAX_PNG_SIDE = 4096; // phones cannot draw a larger canvas
  const MAX_WIDTH = 900; // of a row of panels, in points
  const [MARGIN, LINE, FONT_SIZE, SYMBOL_HEIGHT] = [8, 16, 10.5, 9];
  const light = document.querySelector('style').sheet.cssRules[0].style;
  const lightValue = (name) => light.getPropertyValue(name).trim().replaceAll('"', "'");
  const shown = (selector, root) => [...root.querySelectorAll(selector)]
    .filter((element) => element.getClientRects().length && !element.matches('.off'));

  function add(parent, element, attributes) {
    const child = element.cloneNode?.(true) ?? document.createElementNS(SVG, element);
    for (const [name, value] of Object.entries(attributes)) child.setAttribute(name, value);
    return parent.appendChild(child);
  }

  // Return the title, the legend and the visible panels of a figure as the text of an SVG file.
  function compose(figure) {
    const panels = shown('.panel', figure);
    const boxes = panels.map((panel) => panel.querySelector('svg').viewBox.baseVal);
    const cell = Math.max(...boxes.map((box) => box.width), 0) || MAX_WIDTH / 2;
    const columns = Math.max(1, Math.min(panels.length, Math.floor(MAX_WIDTH / cell)));
    const width = columns * cell;
    const svg = add(new DocumentFragment(), 'svg', {
      'font-family': 'var(--sans)', 'font-size': FONT_SIZE, 'stroke-linejoin': 'round',
    });
    add(svg, 'rect', { width: '100%', height: '100%', fill: '#ffffff' });
    const content = add(svg, 'g', { transform: `translate(${MARGIN} ${MARGIN})` });
    const pen = document.createElement('canvas').getContext('2d');
    const measure = (text, weight) => {
      pen.font = `${weight} ${FONT_SIZE}px ${lightValue('--sans')}`;
      return pen.measureText(text).width;
    };
    // Write a text in lines of at most `room` points, and return the position below it.
    const write = (text, x, top, room, weight) => {
      const lines = [];
      for (const word of text.split(' ').filter(Boolean)) {
        const fits = lines.length && measure(`${lines.at(-1)} ${word}`, weight) <= room;
        lines.push(fits ? `${lines.pop()} ${word}` : word);
      }
      lines.forEach((line, i) => {
        const style = { x, y: top + i * LINE + FONT_SIZE, fill: 'var(--ink)', 'font-weight': weight };
        add(content, 'text', style).textContent = line;
      });
      return top + lines.length * LINE;
    };

    let bottom = write(figure.querySelector('.figure-title').textContent, 0, 0, width, 600);
    let [x, y] = [0, bottom];
    for (const entry of shown('.legend li', figure)) {
      const symbol = entry.querySelector('svg');
      const indent = SYMBOL_HEIGHT * symbol.viewBox.baseVal.width / symbol.viewBox.baseVal.height + 5;
      const name = entry.querySelector('span').textContent;
      const length = indent + measure(name, 400);
      if (x + length > width) [x, y] = [0, bottom];
      add(content, symbol, { x, y: y + 2, width: indent - 5, height: SYMBOL_HEIGHT });
      bottom = write(name, x + indent, y, width - indent, 400);
      x += length + LINE;
    }
    panels.forEach((panel, i) => {
      if (i % columns === 0) y = bottom + MARGIN / 2;
      x = (i % columns) * cell;
      const top = write(shown('.panel-title', panel)[0]?.textContent ?? '', x, y, cell - MARGIN, 600);
      add(content, panel.querySelector('svg'), { x, y: top, width: boxes[i].width, height: boxes[i].height });
      bottom = Math.max(bottom, top + boxes[i].height);
    });
    for (const element of svg.querySelectorAll('.off, .dots')) element.remove();
    const size = [width + 2 * MARGIN, bottom + 2 * MARGIN];
    svg.setAttribute('viewBox', `0 0 ${size.join(' ')}`);
    ['width', 'height'].forEach((side, i) => svg.setAttribute(side, size[i]));
    for (const element of [svg, ...svg.querySelectorAll('*')]) {
      for (const { name, value } of [...element.attributes]) {
        if (/^(data-|tabindex)/.test(name)) element.removeAttribute(name);
        else element.setAttribute(name, value.replace(/var\((--[\w-]+)\)/g, (_, key) => lightValue(key)));
      }
    }
    return new XMLSerializer().serializeToString(svg);
  }

  async function rasterize(svg) {
    const image = new Image();
    await new Promise((resolve, reject) => {
      Object.assign(image, { onload: resolve, onerror: reject });
      image.src = `data:image/svg+xml,${encodeURIComponent(svg)}`;
    });
    const scale = Math.min(PNG_SCALE, MAX_PNG_SIDE / Math.max(image.width, image.height));
    const canvas = document.createElement('canvas');
    [canvas.width, canvas.height] = [image.width * scale, image.height * scale];
    canvas.getContext('2d').drawImage(image, 0, 0, canvas.width, canvas.height);
    return Uint8Array.from(atob(canvas.toDataURL().split(',')[1]), (byte) => byte.charCodeAt(0));
  }

  // Return a button per format, which saves the SVG text that `build` returns or promises.
  function saveButtons(name, title, build) {
    const group = document.createElement('span');
    group.className = 'save';
    group.append('Save:');
    for (const [format, type] of [['SVG', 'image/svg+xml'], ['PNG', 'image/png']]) {
      const button = group.appendChild(document.createElement('button'));
      Object.assign(button, { type: 'button', textContent: format, ariaLabel: `Save as ${format}: ${title}` });
      button.addEventListener('click', async () => {
        const svg = await build();
        const file = new Blob([format === 'PNG' ? await rasterize(svg) : svg], { type });
        const link = group.appendChild(document.createElement('a'));
        Object.assign(link, { href: URL.createObjectURL(file), download: `${name}.${format.toLowerCase()}` });
        link.click();
        link.remove();
      });
    }
    return group;
  }

  for (const figure of document.querySelectorAll('figure')) {
    const title = figure.querySelector('.figure-title').textContent;
    const caption = figure.querySelector('figcaption') ?? figure.appendChild(document.createElement('figcaption'));
    caption.append(' ', saveButtons(figure.id.replace('figure-', ''), title, () => compose(figure)));
  }
  return { lightValue, saveButtons };
})();
