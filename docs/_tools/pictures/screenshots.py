"""Screenshots of reports and of the player. Each function takes a folder for runs."""

import re
import shutil
import subprocess
import sys
from contextlib import chdir
from functools import cache

from PIL import Image, ImageChops

import bosphorus
from tests.docs.manual import DOCS, blocks

BROWSERS = ('chromium', 'chromium-browser', 'google-chrome', 'chrome')
OPTIONS = (
    '--headless',
    '--no-sandbox',
    '--disable-gpu',
    '--disable-background-networking',
    '--hide-scrollbars',
    '--force-device-scale-factor=1',
)
FIRST_SCREEN = 'details.part, details.curves { display: none; }'
SMALL_TABLE = '#answer > .scroll table { zoom: 0.88; }'  # a picture cannot scroll to a last column
FIGURES_ONLY = '#answer .pair ~ *, #answer > .scroll, #answer > .note, .notes { display: none; }'
FIRST_PANELS = '#figure-updates-used .panel:nth-child(n + 4) { display: none; }'  # one row
ANSWER_AND_FIGURES = (
    '.eyebrow, h1, #answer > :not(.headline, .pair), #answer figcaption { display: none; } '
    'main { max-width: none; padding: 1rem 1.5rem; }'
)
LABELS = {
    'h1': 'Question',
    '.headline': 'Answer',
    '.cause': 'Cause',
    '#answer .pair': 'Figures',
    '#answer > .scroll': 'Table',
    '.notes': 'Notes',
}
"""The annotation of each part of the report, by CSS selector."""
LABEL_STYLE = (
    'position: absolute; left: 14px; width: 76px; padding: 4px 8px; border-radius: 6px; '
    'background: #b84e00; color: white; font: 600 15px/1.3 sans-serif; letter-spacing: 0;'
)


def guide_report(guide, runs, parts=1, style=''):
    """Return the first screen of the report on the first *parts* YAML blocks in a *guide*."""
    page = blocks(DOCS / 'guides' / f'{guide}.md')
    scenario = [block for block in page if block.language == 'yaml'][:parts]
    file = runs / scenario[0].directives['file']
    text = '\n'.join(block.code for block in scenario)
    return _screenshot(_report_on(text, file), FIRST_SCREEN + SMALL_TABLE + style)


def cropped_report(runs):
    """Return only the quickstart's answer and figures, which fit the README's first screen."""
    return _screenshot(_quickstart(runs), FIRST_SCREEN + ANSWER_AND_FIGURES)


def annotated_report(runs):
    """Return the first screen of the report, with a label beside each part."""
    labels = (
        f'{part}::before {{ content: "{text}"; {LABEL_STYLE} }}' for part, text in LABELS.items()
    )
    return _screenshot(
        _quickstart(runs), f'{FIRST_SCREEN} body {{ padding-left: 85px; }} {" ".join(labels)}'
    )


def study_figures(study, rows, runs):
    """Return figures from the report of a shipped *study*. Each of the *rows* lists figure keys."""
    results = bosphorus.run(study, out=runs, progress=False)
    return _figures(results.report(runs / study / 'report.html'), rows)


def example_figures(page, name, rows, runs):
    """Return *rows* of figures from the report on the scenario that a *page* saves as *name*."""
    [block] = [block for block in blocks(DOCS / page) if block.directives.get('file') == name]
    return _figures(_report_on(block.code, runs / name), rows)


def paper_panels(runs):
    """Return the panels that the Python guide draws."""
    guide = blocks(DOCS / 'guides' / 'python.md')
    study, panels = (block.code for block in guide if re.search('study =|relplot', block.code))
    names = {'bosphorus': bosphorus}
    with chdir(runs):
        exec(study + panels, names)  # noqa: S102
    names['grid'].savefig(runs / 'panels.png', dpi=130)
    return Image.open(runs / 'panels.png').convert('RGB')


def player(runs):
    """Return the player, paused in the second round."""
    page = _quickstart(runs).parent / 'report-data' / 'watch.html'
    return _screenshot(page, '', fragment='#1.6')


def save(image, file):
    """Write *image* as a PNG file with a small palette."""
    image.quantize(128, Image.Quantize.FASTOCTREE).save(file, optimize=True)


def _figures(report, rows):
    """Render only the figures of a *report* whose keys are in *rows*, side by side in each row."""
    html = report.read_text('utf-8')
    body = ''
    for keys in rows:
        figures = ''.join(
            re.search(f'<figure id="figure-{key}">.*?</figure>', html, re.DOTALL)[0] for key in keys
        )
        body += f'<div class="pair">{figures}</div>'
    head = html.partition('<main>')[0]
    tail = html.partition('</main>')[2]  # its script selects one axis of each curve
    page = report.with_name('figures.html')
    page.write_text(f'{head}<main>{body}</main>{tail}', encoding='utf-8')
    return _screenshot(page, 'main { max-width: none; padding: 1rem 1.5rem; }' + FIRST_PANELS)


@cache
def _report_on(scenario, file, *, what_if=False):
    """Save the text of a *scenario* as *file*, run it, and return the path of its report."""
    file.write_text(scenario, encoding='utf-8')
    results = bosphorus.run(file, out=file.parent, what_if=what_if, progress=False)
    return results.report(file.parent / file.stem / 'report.html')


@cache
def _quickstart(runs):
    return bosphorus.run('quickstart', out=runs, progress=False).report(runs / 'report.html')


def _screenshot(page, style, fragment=''):
    """Render *page* with an additional *style*, and crop the empty space below its content."""
    browser = next(filter(None, map(shutil.which, BROWSERS)), None)
    if browser is None:
        sys.exit('Screenshots need Chromium or Chrome on the PATH.')
    styled, file = page.with_name('styled.html'), page.with_name('screenshot.png')
    html = page.read_text('utf-8').replace('</style>', f'{style}</style>', 1)
    styled.write_text(html, encoding='utf-8')
    options = [f'--user-data-dir={page.parent / "browser"}', '--window-size=1200,1300']
    command = [browser, *OPTIONS, *options, f'--screenshot={file}', styled.as_uri() + fragment]
    subprocess.run(command, check=True, capture_output=True)
    image = Image.open(file).convert('RGB')
    background = Image.new('RGB', image.size, image.getpixel((0, 0)))
    *_, bottom = ImageChops.difference(image, background).getbbox()
    return image.crop((0, 0, image.width, min(image.height, bottom + 24)))
