"""In a dark page, every figure saves as SVG and PNG: on white, with its legend and markers."""

import base64
import io
import re
from xml.etree.ElementTree import fromstring

import numpy as np
import pytest
from PIL import Image

pytestmark = [pytest.mark.browser, pytest.mark.slow]

DARK = '--blink-settings=preferredColorScheme=0'
BLUE, RED = (0x00, 0x72, 0xB2), (0xD5, 0x5E, 0x00)  # of the two variants on a light page
SVG = '{http://www.w3.org/2000/svg}'
DRIVER = """
const pause = () => new Promise((resolve) => setTimeout(resolve, 200));
const chart = document.querySelector('#chart');
for (const part of document.querySelectorAll('details')) part.open = true;
chart.scrollIntoView({behavior: 'instant'});
dispatchEvent(new Event('scroll'));
while (!chart.querySelector('.modebar')) await pause();
seen.page = getComputedStyle(document.body).backgroundColor;
let content;
window.Blob = class extends Blob {
  constructor(parts, options) { super(parts, options); [content] = parts; }
};
const save = (button) => new Promise((resolve) => {
  document.onclick = (event) => {
    if (!event.target.download) return;
    event.preventDefault();
    const text = typeof content === 'string' ? content
      : btoa(Array.from(content, (byte) => String.fromCharCode(byte)).join(''));
    resolve([event.target.download, text]);
  };
  button.click();
});
const buttons = (selector) => document.querySelectorAll(`${selector} .save button`);
seen.files = {};
for (const button of buttons('main')) {
  if (button.textContent === 'PNG' && !button.closest('#figure-answer, #chart')) continue;
  if (button.offsetParent) Object.assign(seen.files, Object.fromEntries([await save(button)]));
}
seen.figures = [...document.querySelectorAll('figure')].filter((figure) => figure.offsetParent)
  .map((figure) => figure.id.replace('figure-', ''));
seen.markers = document.querySelectorAll('#figure-answer .panel:not(.away) use').length;
document.querySelector('button[data-hides="0"]').click();
await pause();
seen.without_first = [];
for (const place of ['#figure-answer', '#chart']) {
  seen.without_first.push((await save(buttons(place)[0]))[1]);
}
"""


@pytest.fixture(scope='module')
def seen(written, drive):
    seen = drive(written, DRIVER, DARK, '--window-size=1280,900', with_data=True)
    assert seen['page'] == 'rgb(20, 22, 26)'
    return seen


def texts(svg):
    return {element.text for element in fromstring(svg).iter(f'{SVG}text')}  # noqa: S314


def test_every_figure_saves_an_svg_that_needs_no_style_sheet(seen):
    assert len(seen['figures']) > 3
    for name in [*seen['figures'], 'curves']:
        svg = seen['files'][f'{name}.svg']
        assert texts(svg)
        assert not re.search(r'var\(|(fill|stroke): *[;"]', svg)


def test_saved_curves_have_their_legend_and_markers(seen):
    figure, chart = (seen['files'][f'{name}.svg'] for name in ('answer', 'curves'))
    assert texts(figure) & texts(chart) >= {'ring all-reduce', 'parameter server'}
    assert figure.count('<use') == seen['markers'] > 0
    assert chart.count('class="point"') > 2


@pytest.mark.parametrize('name', ['answer', 'curves'])
def test_a_png_has_the_light_colors_on_white(seen, name):
    image = Image.open(io.BytesIO(base64.b64decode(seen['files'][f'{name}.png'])))
    pixels = np.array(image.convert('RGBA'))
    assert image.format == 'PNG'
    assert image.width > 1500
    assert (pixels == 255).all(axis=2).mean() > 0.7
    for color in (BLUE, RED):
        assert (pixels[..., :3] == color).all(axis=2).sum() > 1000


def test_a_hidden_variant_is_not_saved(seen):
    for svg in seen['without_first']:
        assert len(texts(svg) & {'ring all-reduce', 'parameter server'}) == 1
        assert not re.search(r'#0072b2|rgb\(0, 114, 178\)', svg)
