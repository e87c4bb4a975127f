(() => {
  const ACTIVITIES = { down: 'down', aggregate: 'aggregating', reduce: 'reducing',
    compute: 'computing', wait: 'waiting' }; // if several overlap, the first is shown
  const KIND_COLOURS = [2, 3, 4, 5, 6].map((index) => `var(--variant-${index})`);
  const SECONDS = 6; // playback time of one round at speed 1
  const MIN_HEIGHT = 180; // of a drawing, in pixels
  const SLIDER_STEP = 0.02; // of a round's playback, per arrow key on the slider
  const MAX_NAMED = 2; // senders of the messages that a node is waiting for
  const SVG = 'http://www.w3.org/2000/svg';

  const all = (selector, root = document) => [...root.querySelectorAll(selector)];
  const draw = (tag, attributes, parent) => {
    const element = document.createElementNS(SVG, tag);
    for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
    parent?.append(element);
    return element;
  };
  const time = (ns) => written(ns / 1e9, 'seconds');
  const size = (bytes) => written(bytes, 'bytes');
  const words = (name) => name.replaceAll('_', ' ');
  const sum = (values) => values.reduce((total, value) => total + value, 0);
  const last = (times, now) => { // index of the last time <= now, or -1
    let [low, high] = [0, times.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (times[middle] <= now) low = middle + 1; else high = middle;
    }
    return low - 1;
  };

  const latest = (series, now) => series[last(series.map(([instant]) => instant), now)]?.[1];

  const { scenes, instants, shares } = JSON.parse(document.getElementById('scenes').textContent);
  const until = Math.max(...scenes.map((scene) => scene.until));
  const kinds = [...new Set(scenes.flatMap((scene) => scene.messages.names.kind))];
  const colour = (kind) => KIND_COLOURS[kinds.indexOf(kind) % KIND_COLOURS.length];
  const isSum = (message) => message.kind === 'switch_sum';
  const farthest = Math.max(0, ...scenes.flatMap((scene) => scene.distance.value)) || 1;
  const largest = Math.max(...scenes.flatMap((scene) => scene.messages.bytes));
  const radius = (bytes) => 3 + 4.5 * Math.sqrt(bytes / largest);

  // A chunk keeps its hue around the ring, and gets darker as it is reduced.
  const hue = (share, full) => `hsl(${Math.round(360 * share)} 75% ${Math.round(88 - 43 * full)}%)`;
  function fillOf(messages, { ranks, chunk }, i) {
    return chunk && chunk[i] >= 0 ? hue(chunk[i] / ranks, Math.min(1, (messages.step[i] + 1) / ranks))
      : colour(messages.names.kind[messages.kind[i]]);
  }

  // Convert columns to rows, and time differences to absolute times.
  function messagesOf({ messages, chunks }) {
    let sent = 0;
    return messages.source.map((source, i) => {
      sent += messages.sent[i];
      const started = sent + messages.queued[i];
      return { source, target: messages.target[i], kind: messages.names.kind[messages.kind[i]],
        bytes: messages.bytes[i], sent, started, arrived: started + messages.travel[i],
        lost: Boolean(messages.lost[i]), fill: fillOf(messages, chunks, i) };
    });
  }
  function spansOf({ spans }) {
    let start = 0;
    return spans.device.map((device, i) => {
      start += spans.start[i];
      return { device, activity: spans.names.activity[spans.activity[i]], step: spans.step[i],
        operation: spans.names.operation[spans.operation[i]], start, end: start + spans.lasting[i] };
    });
  }

  // A panel that draws the state of one cluster at a given time.
  class Stage {
    constructor(figure, scene) {
      Object.assign(this, scene);
      this.figure = figure;
      this.svg = figure.querySelector('svg');
      this.messages = messagesOf(scene);
      this.spans = spansOf(scene);
      this.spansByNode = this.nodes.role.map(() => []);
      for (const span of this.spans) this.spansByNode[span.device].push(span);
      this.waitsByNode = this.nodes.role.map((_, node) => this.waits.filter((wait) => wait.device === node));
      this.sent = this.messages.map((message) => message.sent);
      let { bytes } = this.before;
      this.total = this.messages.map((message) => (bytes += message.bytes));
      [this.evaluated, this.apart] = [this.accuracy, this.distance].map(({ device, time, value }) => {
        const byNode = this.nodes.role.map(() => []);
        device.forEach((node, i) => byNode[node].push([time[i], value[i]]));
        return byNode;
      });
      this.links_ = this.links.map(() => draw('line', { class: 'link' }));
      this.awaited = draw('path', { class: 'awaited' });
      this.moving = draw('g', {});
      this.discs = this.nodes.role.map((role, node) => this.disc(role, node));
      this.svg.append(...this.links_, this.awaited, this.moving, ...this.discs);
      this.pinned = -1;
      this.chosen = -1;
    }

    nameOf(node) { return this.nodes.name?.[node] || `${this.nodes.role[node]} ${node}`; }

    disc(role, node) {
      const group = draw('g', { class: 'node', tabindex: 0, role: 'button', 'aria-label': this.nameOf(node) });
      const choose = (which) => () => { this.chosen = which(); render(); };
      group.addEventListener('pointerenter', choose(() => node));
      group.addEventListener('pointerleave', choose(() => this.pinned));
      // Scrolling between a press and its release would move the node from under the pointer.
      const reveal = () => this.figure.querySelector('.told').scrollIntoView({ block: 'nearest' });
      group.addEventListener('focus', choose(() => node));
      group.addEventListener('keyup', (event) => event.key === 'Tab' && reveal());
      group.addEventListener('blur', choose(() => this.pinned));
      const pin = choose(() => (this.pinned = this.pinned === node ? -1 : node));
      group.addEventListener('click', () => { pin(); reveal(); });
      group.addEventListener('keydown', (event) => event.key === 'Enter' && pin());
      return group;
    }

    // Lay out the cluster in the width of its panel, and at most the given height.
    layout(room) {
      const width = this.figure.clientWidth;
      const { x, y, role } = this.nodes;
      const reach = (values) => [Math.min(...values), Math.max(...values)];
      const [[left, right], [low, high]] = [reach(x), reach(y)];
      const margin = 36;
      const flat = high - low < 1e-9;
      const height = flat ? 150 : Math.round(Math.min(Math.max(0.66 * width, 340), 520, room));
      const scales = [(width - 2 * margin) / (right - left || 1), (height - 2 * margin) / (high - low || 1)];
      const least = Math.min(...scales.filter((_, i) => [right - left, high - low][i] > 1e-9), 1e9);
      const [across, up] = scales.map((scale) => Math.min(scale, 1.6 * least));
      this.places = x.map((value, i) => [width / 2 + (value - (left + right) / 2) * across,
        height / 2 - (y[i] - (low + high) / 2) * up]);
      this.svg.setAttribute('viewBox', `0 0 ${width} ${height}`);
      let near = Infinity;
      this.places.forEach(([a, b], i) => this.places.slice(0, i).forEach(([c, d]) => {
        near = Math.min(near, Math.hypot(a - c, b - d));
      }));
      this.r = Math.max(5, Math.min(18, 0.32 * near));
      this.links.forEach(([a, b], i) => {
        const ends = { x1: this.places[a][0], y1: this.places[a][1], x2: this.places[b][0], y2: this.places[b][1] };
        for (const [name, value] of Object.entries(ends)) this.links_[i].setAttribute(name, value.toFixed(1));
      });
      this.discs.forEach((group, node) => this.dress(group, node, role[node]));
      this.ways = new Map();
    }

    dress(group, node, role) {
      const [r, [x, y]] = [this.r, this.places[node]];
      group.setAttribute('transform', `translate(${x.toFixed(1)} ${y.toFixed(1)})`);
      group.replaceChildren();
      if (role === 'switch') {
        draw('rect', { class: 'switch-node', x: -5, y: -5, width: 10, height: 10, rx: 2 }, group);
        return;
      }
      if (this.nodes.attack[node]) draw('path', { class: 'spikes', d: spikes(r + 2, r + 8) }, group);
      if (this.nodes.slowdown[node]) draw('circle', { class: 'slow', r: r + 7 }, group);
      if (this.apart[node].length) draw('circle', { class: 'track', r: r + 4 }, group);
      if (this.evaluated[node].length) draw('circle', { class: 'gauge', r: r + 4, transform: 'rotate(-90)' }, group);
      const disc = role === 'server' ? ['rect', { x: -r, y: -r, width: 2 * r, height: 2 * r, rx: r / 4 }] : ['circle', { r }];
      draw(disc[0], { class: 'disc', ...disc[1] }, group);
      draw('circle', { class: 'pie', r: r / 2 - 0.5, 'stroke-width': r - 1, transform: 'rotate(-90)' }, group);
      const text = (role === 'worker' && !this.nodes.name?.[node]) || r < 9 ? String(node) : this.nameOf(node);
      const [across, down] = text.length < 3 ? this.away(node) : [0, Math.sign(this.away(node)[1] || 1)];
      const anchor = across > 0.4 ? 'start' : across < -0.4 ? 'end' : 'middle';
      draw('text', { x: (r + 6) * across, y: (r + 10) * down + 4, 'text-anchor': anchor }, group).textContent = text;
    }

    // Return a direction in which the node's label does not overlap a link, or [0, 0] if there is none.
    away(node) {
      const [x, y] = this.places[node];
      const directions = this.links.filter((ends) => ends.includes(node)).map(([a, b]) => {
        const [to, up] = this.places[a === node ? b : a];
        const far = Math.hypot(to - x, up - y) || 1;
        return [(x - to) / far, (y - up) / far];
      });
      const whole = [0, 1].map((axis) => sum(directions.map((direction) => direction[axis])));
      const length = Math.hypot(...whole);
      return length < 0.3 ? [0, 0] : whole.map((value) => value / length);
    }

    // Return the points of the route between two nodes at a time, with their cumulative distances.
    way(source, target, when) {
      const pair = `${source}>${target}`;
      const change = this.reroutes[pair]?.findLast(([since]) => since <= when);
      const nodes = change?.[1] || this.routes[pair] || [source, target];
      const key = nodes.join();
      if (!this.ways.has(key)) {
        const points = nodes.map((node) => this.places[node]);
        const far = [0];
        for (let i = 1; i < points.length; i++) {
          far.push(far[i - 1] + Math.hypot(points[i][0] - points[i - 1][0], points[i][1] - points[i - 1][1]));
        }
        this.ways.set(key, { points, far });
      }
      return this.ways.get(key);
    }

    // Offset messages to the right, so that messages in opposite directions do not overlap.
    place({ source, target, started }, share) {
      const { points, far } = this.way(source, target, started);
      const whole = far.at(-1);
      const at = Math.min(this.r, whole / 3) + share * Math.max(whole - 2 * this.r, whole / 3);
      const i = Math.min(Math.max(1, last(far, at) + 1), far.length - 1);
      const [[a, b], [c, d]] = [points[i - 1], points[i]];
      const length = far[i] - far[i - 1] || 1;
      const part = (at - far[i - 1]) / length;
      return [a + part * (c - a) - 4 * (d - b) / length, b + part * (d - b) + 4 * (c - a) / length];
    }

    activity(node, now) {
      const active = this.spansByNode[node].filter((span) => span.start <= now && now < span.end);
      return Object.keys(ACTIVITIES).map((name) => active.find((span) => span.activity === name)).find(Boolean);
    }

    draw(clock) {
      const now = Math.min(clock, this.until); // a fast run stops while a slow one finishes its round
      const count = last(this.sent, now) + 1;
      const under = this.messages.slice(0, count).filter((message) => now < message.arrived);
      this.drawMessages(under, now);
      this.discs.forEach((group, node) => this.drawNode(group, node, now));
      this.tellState(under, count, now, clock > now);
      this.describeNode(now);
    }

    drawMessages(under, now) {
      const pool = this.moving.children;
      while (pool.length < under.length) draw('path', {}, this.moving);
      while (pool.length > under.length) pool[pool.length - 1].remove();
      under.forEach((message, i) => {
        const gone = Math.max(0, now - message.started) / (message.arrived - message.started || 1);
        const lost = message.lost && gone > 0.5;
        const [x, y] = this.place(message, lost ? 0.5 : gone);
        const r = radius(message.bytes) * Math.min(1, this.r / 11);
        const dot = pool[i];
        const attacks = this.nodes.attack[message.source] ? ' byzantine' : '';
        dot.setAttribute('class', lost ? 'lost' : `message${now < message.started ? ' queued' : ''}${attacks}`);
        dot.setAttribute('d', lost ? 'M-5-5 5 5M-5 5 5-5' : `M${-r} 0a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`);
        dot.setAttribute('transform', `translate(${x.toFixed(1)} ${y.toFixed(1)})`);
        dot.style.fill = message.fill;
      });
    }

    drawNode(group, node, now) {
      const [span, pie] = [this.activity(node, now), group.querySelector('.pie')];
      group.classList.toggle('chosen', node === this.chosen);
      group.setAttribute('aria-pressed', node === this.pinned);
      if (!pie) return;
      if (span) group.dataset.activity = span.activity; else delete group.dataset.activity;
      group.style.setProperty('--now', span ? `var(--${span.activity})` : '');
      const works = span && !['wait', 'down'].includes(span.activity);
      const round = 2 * Math.PI * (this.r / 2 - 0.5);
      const done = works ? (now - span.start) / (span.end - span.start) : 0;
      pie.setAttribute('stroke-dasharray', `${(done * round).toFixed(1)} ${round.toFixed(1)}`);
      group.style.setProperty('--apart', `${Math.round(100 * (latest(this.apart[node], now) || 0) / farthest)}%`);
      const gauge = group.querySelector('.gauge');
      if (!gauge) return;
      const whole = 2 * Math.PI * (this.r + 4);
      gauge.setAttribute('stroke-dasharray', `${((latest(this.evaluated[node], now) || 0) * whole).toFixed(1)} ${whole.toFixed(1)}`);
    }

    tellState(under, count, now, isStopped) {
      const completed = this.before.rounds + last(this.rounds, now) + 1;
      const parts = isStopped ? [`shown until ${time(now)}`] : [];
      if (completed < this.total_rounds) parts.push(`round ${completed + 1}`);
      else if (completed) parts.push(`round ${completed} completed`);
      const labels = { train_loss: 'batch loss', test_accuracy: 'accuracy', consensus: 'consensus distance' };
      for (const [metric, name] of Object.entries(labels)) {
        const [times, values] = this.figures[metric] || [[], []];
        const i = last(times, now);
        if (i >= 0) parts.push(`${name} ${written(values[i], metric === 'test_accuracy' ? 'share' : 'number')}`);
      }
      parts.push(`${size(count ? this.total[count - 1] : this.before.bytes)} sent`);
      parts.push(under.length ? `${size(sum(under.map((message) => message.bytes)))} in flight` : 'nothing in flight');
      this.figure.querySelector('.state').textContent = parts.join(' · ');
    }

    describeNode(now) {
      const description = this.figure.querySelector('.told');
      const node = this.chosen;
      this.awaited.setAttribute('d', '');
      const text = node < 0 ? 'Hover over or tap a node to see what it is doing and what it is waiting for.' : this.doing(node, now);
      if (description.dataset.text === text) return;
      description.dataset.text = text;
      const name = document.createElement('b');
      name.textContent = node < 0 ? '' : `${this.nameOf(node)} `;
      description.replaceChildren(name, text);
    }

    doing(node, now) {
      const span = this.activity(node, now);
      const parts = [];
      if (this.nodes.attack[node]) parts.push(`is Byzantine (${this.nodes.attack[node]})`);
      if (!span) parts.push(this.inactive(node, now));
      else if (span.activity === 'wait') parts.push(this.waiting(node, now));
      else if (span.activity === 'down') parts.push(`is down until ${time(span.end)}`);
      else parts.push(`is ${ACTIVITIES[span.activity]} (${words(span.operation)}) for ${time(span.end - span.start)}`);
      const slowdown = this.nodes.slowdown[node];
      if (slowdown) parts.push(`is slow, with ${slowdown} times the compute time of the median worker`);
      const sending = this.messages.filter((message) => message.source === node
        && message.sent <= now && now < message.arrived);
      if (sending.length === 1) {
        const [message] = sending;
        const transfer = isSum(message) ? 'to the switches' : `${words(message.kind)} to ${this.nameOf(message.target)}`;
        parts.push(`is sending ${transfer}, ${size(message.bytes)}`);
      }
      if (sending.length > 1) parts.push(`is sending ${sending.length} messages, ${size(sum(sending.map((message) => message.bytes)))}`);
      const accuracy = latest(this.evaluated[node], now);
      if (accuracy !== undefined) parts.push(`its model's accuracy is ${written(accuracy, 'share')}`);
      const apart = latest(this.apart[node], now);
      if (apart !== undefined) parts.push(`its model is ${written(apart, 'number')} from the mean model`);
      return parts.join('; ');
    }

    inactive(node, now) {
      if (this.nodes.role[node] === 'switch') return this.messages.some(isSum) ? 'sums or forwards messages' : 'forwards messages';
      if (!this.nodes.last_active.some(Boolean)) return 'has no recorded activity';
      const isUsed = this.nodes.role[node] !== 'host';
      return isUsed && now >= this.nodes.last_active[node] ? 'finishes no further step or wait before the run ends' : 'is idle';
    }

    // Describe a wait, and draw the routes of the messages that are still missing.
    waiting(node, now) {
      const { operation, end, kind, senders, arrivals, holders } = this.waitsByNode[node]
        .find((wait) => wait.start <= now && now < wait.end);
      if (!senders) return `is waiting (${words(operation)}) until ${time(end)}`;
      const missing = senders.slice(last(arrivals, now) + 1);
      if (!missing.length) return `has all its messages, and is waiting (${words(operation)}) until ${time(end)}`;
      let awaited = 'the sum from the switches';
      if (!isSum({ kind })) {
        const sources = [...new Set(missing)];
        const routes = sources.map((source) => this.way(source, node, now).points);
        this.awaited.setAttribute('d', routes.map((points) => `M${points.map((point) => point.map((v) => v.toFixed(1)).join(' ')).join('L')}`).join(''));
        const more = missing.length < senders.length ? ' more' : '';
        const from = sources.length > MAX_NAMED ? `, the last from ${this.nameOf(missing.at(-1))}`
          : ` from ${sources.map((source) => this.nameOf(source)).join(' and ')}`;
        awaited = `${missing.length}${more} ${words(kind)} message${missing.length > 1 ? 's' : ''}${from}`;
      }
      const text = `is waiting until ${time(end)} for ${awaited}`;
      const [, , holder, activity] = holders?.find(([from, to]) => from <= now && now < to) || [];
      return activity ? `${text}; is held up by ${this.nameOf(holder)}, which is ${ACTIVITIES[activity]}` : text;
    }
  }

  function spikes(inner, outer) {
    const points = Array.from({ length: 24 }, (_, i) => {
      const [r, angle] = [i % 2 ? inner : outer, (i * Math.PI) / 12];
      return `${(r * Math.cos(angle)).toFixed(1)} ${(r * Math.sin(angle)).toFixed(1)}`;
    });
    return `M${points.join('L')}Z`;
  }

  const stages = all('.stage').map((figure, i) => new Stage(figure, scenes[i]));

  // Playback schedule: simulated times, and the fraction of the playback elapsed at each.
  const between = (from, to, value) => {
    const i = Math.min(Math.max(0, last(from, value)), from.length - 2);
    const part = (value - from[i]) / (from[i + 1] - from[i] || 1);
    return to[i] + Math.min(1, part) * (to[i + 1] - to[i]);
  };
  const shareOf = (instant) => between(instants, shares, instant);
  const instantOf = (share) => between(shares, instants, share);

  // Controls.
  const controls = document.querySelector('.controls');
  const slider = controls.querySelector('input');
  const play = controls.querySelector('.play');
  const rounds = [...new Set([instants[0], ...stages[0].rounds, until])].filter((end) => end <= until);
  const seconds = Math.max(12, SECONDS * (rounds.length - 1));
  let [share, speed, playing, before] = [0, 1, false, 0];

  function render() {
    const now = Math.round(instantOf(share));
    for (const stage of stages) stage.draw(now);
    slider.value = share;
    slider.setAttribute('aria-valuetext', time(now));
    controls.querySelector('output').textContent = `${time(now)} of ${time(until)}`;
  }
  function go(to) {
    share = Math.min(1, Math.max(0, to));
    render();
  }
  function run(on) {
    playing = on;
    if (on && share >= 1) share = 0;
    play.textContent = on ? 'Pause' : 'Play';
    before = performance.now();
    if (on) requestAnimationFrame(frame);
  }
  function frame(now) {
    if (!playing) return;
    share += (Math.max(0, now - before) / 1000) * (speed / seconds);
    before = now;
    if (share >= 1) run(false);
    go(share);
    if (playing) requestAnimationFrame(frame);
  }
  function step(by) {
    const ends = rounds.map(shareOf);
    run(false);
    go(by > 0 ? ends.find((end) => end > share + 1e-9) ?? 1 : ends.findLast((end) => end < share - 1e-9) ?? 0);
  }
  function nudge(by) {
    run(false);
    go(share + by * SLIDER_STEP * SECONDS / seconds);
  }
  function quicken(by) {
    speed = Math.min(16, Math.max(1 / 16, speed * by));
    controls.querySelector('.speed').textContent = `${speed < 1 ? `1/${1 / speed}` : speed}×`;
  }

  play.addEventListener('click', () => run(!playing));
  slider.addEventListener('input', () => { run(false); go(Number(slider.value)); });
  for (const button of all('[data-round]')) button.addEventListener('click', () => step(Number(button.dataset.round)));
  for (const button of all('[data-speed]')) button.addEventListener('click', () => quicken(Number(button.dataset.speed)));
  document.addEventListener('keydown', (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const move = event.target === slider ? nudge : step;
    const act = { ' ': () => run(!playing), ArrowLeft: () => move(-1), ArrowRight: () => move(1),
      '+': () => quicken(2), '-': () => quicken(0.5) }[event.key];
    if (!act || (event.key === ' ' && event.target.closest('button'))) return;
    event.preventDefault();
    act();
  });
  rounds.slice(1).forEach((end, i) => {
    const mark = document.createElement('span');
    mark.textContent = stages[0].before.rounds + i + 1;
    mark.style.left = `calc(8px + (100% - 16px) * ${shareOf(end).toFixed(4)})`;
    if (stages[0].rounds.includes(end)) slider.after(mark);
  });

  // Legend.
  const legend = document.querySelector('.legend');
  function explain(text, shape, attributes, style = '') {
    const item = document.createElement('li');
    const svg = draw('svg', { width: 18, height: 18, viewBox: '-9 -9 18 18', 'aria-hidden': 'true' });
    draw(shape, { ...attributes, style }, svg);
    item.append(svg, text);
    legend.append(item);
  }
  const happening = new Set(stages.flatMap((stage) => stage.spans.map((span) => span.activity)));
  for (const [activity, name] of Object.entries(ACTIVITIES).reverse()) {
    if (happening.has(activity)) explain(name, 'circle', { r: 7 }, `fill: var(--${activity})`);
  }
  for (const kind of kinds) {
    const messages = stages.flatMap((stage) => stage.messages.filter((message) => message.kind === kind));
    const sizes = messages.map((message) => message.bytes);
    const ends = [...new Set([Math.min(...sizes), Math.max(...sizes)].map(size))];
    const chunk = messages.findLast((message) => message.fill.startsWith('hsl'));
    const more = chunk ? '; one color per chunk, darker as it is reduced' : '';
    explain(`message: ${words(kind)}, ${ends.join(' to ')}${more}`, 'circle', { r: radius(Math.max(...sizes)) },
      `fill: ${chunk?.fill || colour(kind)}`);
  }
  if (stages.some((stage) => stage.nodes.slowdown.some(Boolean))) explain('slow worker', 'circle', { class: 'slow', r: 7 });
  if (stages.some((stage) => stage.nodes.attack.some(Boolean))) explain('Byzantine node; its messages are outlined', 'path', { class: 'spikes', d: spikes(5, 8.5) });
  if (stages.some((stage) => stage.accuracy.device.length)) explain("accuracy of a node's model", 'path', { class: 'gauge', d: 'M0-6A6 6 0 1 1-6 0' });
  if (stages.some((stage) => stage.distance.device.length)) {
    explain('near the mean model', 'circle', { class: 'track', r: 6 });
    explain('far from the mean model', 'circle', { class: 'track', r: 6 }, '--apart: 100%');
  }

  function layout() {
    document.documentElement.style.scrollPaddingBottom = `${controls.offsetHeight}px`;
    // The drawings get the height that the rest of the page leaves, unless they would be too small.
    for (const stage of stages) stage.layout(MIN_HEIGHT);
    render();
    const rows = new Set(stages.map((stage) => stage.figure.offsetTop)).size;
    const spare = innerHeight - document.querySelector('main').offsetHeight;
    const room = spare >= 0 ? MIN_HEIGHT + Math.floor(spare / rows) : Math.max(MIN_HEIGHT, 0.4 * innerHeight);
    for (const stage of stages) stage.layout(room);
    let reached = -Infinity; // omit round labels that would overlap
    for (const mark of all('.along span').sort((a, b) => a.textContent - b.textContent)) {
      mark.hidden = false;
      mark.hidden = mark.offsetLeft - reached < 18;
      if (!mark.hidden) reached = mark.offsetLeft;
    }
    render();
  }
  controls.hidden = false;
  quicken(1);
  window.addEventListener('resize', layout);
  layout();
  // The URL fragment sets the start: player.html#2.5 opens in the middle of the third round that is shown
  const round = Number(location.hash.slice(1));
  if (location.hash && round >= 0) {
    const whole = Math.min(Math.floor(round), rounds.length - 2);
    go(shareOf(rounds[whole]) + (round - whole) * (shareOf(rounds[whole + 1]) - shareOf(rounds[whole])));
  } else if (!matchMedia('(prefers-reduced-motion: reduce)').matches) run(true);
})();
