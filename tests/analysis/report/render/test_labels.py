"""The labels of figures can be read: they are large enough, apart, and contrast with their fill."""

import re
from itertools import combinations

import numpy as np
import pytest
from matplotlib.colors import to_rgb

import bosphorus
from bosphorus.analysis.figures.style import ACTIVITY_COLOURS, PASS_COLOURS, label_color
from bosphorus.analysis.figures.svg import VARIABLES

pytestmark = pytest.mark.slow

DRIVER = """
const figure = document.querySelector('#figure-gantt');
figure.closest('details').open = true;
seen.labels = [...figure.querySelectorAll('.panel[data-v="1"] text')].map((text) => {
  const {left, right, top, bottom} = text.getBoundingClientRect();
  const size = parseFloat(getComputedStyle(text).fontSize) * text.getScreenCTM().d;
  return {text: text.textContent, left, right, middle: (top + bottom) / 2, size};
});
seen.legend = [...figure.querySelectorAll('.legend li')].map((entry) => entry.textContent);
seen.caption = figure.querySelector('figcaption').textContent;
seen.overflow = document.documentElement.scrollWidth - document.documentElement.clientWidth;
"""


@pytest.fixture(scope='module')
def page(tmp_path_factory):
    out = tmp_path_factory.mktemp('pipeline')
    results = bosphorus.run('start/model_parallelism', out=out, progress=False, jobs=1)
    return results.report(out / 'report.html')


@pytest.mark.browser
@pytest.mark.parametrize(('width', 'pixels'), [(1280, 12), (500, 7.5)])
def test_a_pipeline_has_readable_labels_and_explains_only_its_passes(page, drive, width, pixels):
    seen = drive(page, DRIVER, f'--window-size={width},900')
    labels = seen['labels']
    assert min(label['size'] for label in labels) >= pixels
    for kind in 'FB':  # 4 stages with 8 micro-batches each
        assert sum(label['text'].startswith(kind) for label in labels) == 32
    for a, b in combinations(labels, 2):
        is_level = abs(a['middle'] - b['middle']) < 0.8 * a['size']
        assert not is_level or a['right'] <= b['left'] or b['right'] <= a['left'], (a, b)
    passes = [name for name in seen['legend'] if 'pass' in name]
    assert passes == ['forward pass (F)', 'backward pass (B)']
    assert not re.search(r'\b[IW]\b', seen['caption'])
    assert seen['overflow'] <= 0


def luminance(color):
    """As defined in WCAG 2."""
    rgb = np.array(to_rgb(color))
    linear = np.where(rgb <= 0.04045, rgb / 12.92, ((rgb + 0.055) / 1.055) ** 2.4)
    return linear @ [0.2126, 0.7152, 0.0722]


@pytest.mark.parametrize('schemes', [1, 2], ids=['light', 'dark'])
def test_every_color_is_defined_and_labels_contrast_with_it(page, schemes):
    rules = re.findall(r':root \{(.*?)\}', page.read_text(encoding='utf-8'), re.DOTALL)[:schemes]
    values = dict(re.findall(r'(--[\w-]+): (#\w+)', ''.join(rules)))
    shown = {color: values[name] for color, name in VARIABLES.items()}
    for name, fill in (ACTIVITY_COLOURS | PASS_COLOURS).items():
        colors = (shown.get(color, color) for color in (fill, label_color(fill)))
        darker, lighter = sorted(map(luminance, colors))
        assert (lighter + 0.05) / (darker + 0.05) >= 4.5, name
