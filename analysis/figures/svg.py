"""Convert matplotlib figures to inline SVG for HTML reports.

The output is compact and reproducible, and takes its colors from the page's style sheet.
"""

# Matplotlib's SVG renderer has no annotations.
# mypy: allow-untyped-calls

from __future__ import annotations

import io
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from markupsafe import Markup, escape
from matplotlib.backends.backend_svg import RendererSVG
from matplotlib.figure import Figure
from matplotlib.font_manager import FontProperties
from matplotlib.textpath import text_to_path

from bosphorus.analysis.figures.marks import PREFIX, read, serialize_lines
from bosphorus.analysis.figures.style import (
    ACTIVITY_COLOURS,
    INK,
    MUTED,
    PAPER,
    PASS_COLOURS,
    RULE,
    USE_COLOURS,
    VARIANT_COLOURS,
    fit,
)

VARIABLES: Final[Mapping[str, str]] = {
    INK: '--ink',
    MUTED: '--muted',
    RULE: '--rule',
    PAPER: '--paper',
    **{colour: f'--variant-{index}' for index, colour in enumerate(VARIANT_COLOURS)},
    **{colour: f'--{name}' for name, colour in (ACTIVITY_COLOURS | PASS_COLOURS).items()},
    **{colour: f'--use-{index}' for index, colour in enumerate(USE_COLOURS)},
}
"""The CSS variable for each color, so that figures follow the page's light or dark mode."""

_COLOUR = re.compile('|'.join(VARIABLES))
_LONG_NUMBER = re.compile(r'-?\d+\.\d{2,}')
_GEOMETRY = re.compile(r'(?<= )(d|x|y|points|transform|width|height)="([^"]*)"')
_MARK = re.compile(rf' id="{PREFIX}([^"]*)"')
_FONT = re.compile(r"'DejaVu Sans'[^;\"]*")
# matplotlib's style sheet would apply to the whole page, which already defines these rules
_NOISE = re.compile(
    r'<metadata>.*?</metadata>|<defs>\s*<style.*?</style>\s*</defs>| transform="rotate\(-0[^"]*"',
    re.DOTALL,
)
_measure_text = lru_cache(maxsize=4096)(text_to_path.get_text_width_height_descent)


def inline(figure: Figure, key: str, alternative: str) -> Markup:
    """Return *figure* as an `<svg>` element for an HTML page.

    Parameters
    ----------
    figure : Figure
        Drawn in the style of `bosphorus.analysis.figures.style.use_report_style`, and saved inside
        it.
    key : str
        Prefix for the ids inside the element. Must be unique within the page.
    alternative : str
        Alternative text for screen readers.

    Returns
    -------
    Markup
        Deterministic markup, without dates or random ids. Coordinates are rounded to a tenth of a
        point.
    """
    text = _render(figure)
    text = text[text.index('<svg') :]
    text = _NOISE.sub('', text)
    text = _GEOMETRY.sub(lambda m: f'{m[1]}="{_LONG_NUMBER.sub(_round_number, m[2])}"', text)
    text = _COLOUR.sub(lambda m: f'var({VARIABLES[m[0]]})', text)
    text = _FONT.sub('var(--sans)', text)
    text = _MARK.sub(_attributes, text)
    text = re.sub(r'\s*\n\s*', '\n', _prefix_ids(text, key))
    return Markup(_with_opening_tag(text, alternative, serialize_lines(figure)))  # noqa: S704 (matplotlib escapes its texts)


class _Renderer(RendererSVG):
    """A renderer that shares its text sizes with those of other figures."""

    def get_text_width_height_descent(
        self, s: str, prop: FontProperties, ismath: Any
    ) -> tuple[float, float, float]:
        return _measure_text(s, prop.copy(), ismath)


def _render(figure: Figure) -> str:
    """Fit and draw *figure* with one renderer, so that each text is measured only once."""
    buffer = io.StringIO()
    # None omits a metadata entry; the defaults contain a date or a URL
    nothing = dict.fromkeys(('Date', 'Creator', 'Format', 'Type'))
    renderer = _Renderer(figure.bbox.width, figure.bbox.height, buffer, metadata=nothing)
    figure.patch.set_visible(False)
    for ax in figure.axes:
        ax.patch.set_visible(False)
        fit(ax, renderer=renderer)
    figure.draw(renderer)
    renderer.finalize()
    return buffer.getvalue()


def _prefix_ids(text: str, key: str) -> str:
    """Prefix the element ids in an SVG with *key* to make them unique within a page.

    Ids that nothing refers to are removed.
    """
    used = set(re.findall(r'(?:url\(|href=")#([^)"]*)', text))
    text = re.sub(r' id="([^"]*)"', lambda m: f' id="{key}-{m[1]}"' if m[1] in used else '', text)
    text = re.sub(r'url\(#', f'url(#{key}-', text)
    return re.sub(r'(?:xlink:)?href="#', f'href="#{key}-', text)


def alone(picture: Markup) -> str:
    """Convert an inline `<svg>` element to a standalone SVG file with a white background."""
    colours = {variable: colour for colour, variable in VARIABLES.items()}
    text = re.sub(r'var\((--[\w-]+)\)', lambda m: colours.get(m[1], 'sans-serif'), picture)
    text = re.sub(r' data-[a-z]+="[^"]*"', '', text)
    text = text.replace('>', '><rect width="100%" height="100%" fill="#ffffff"/>', 1)
    return text.replace('<svg ', '<svg xmlns="http://www.w3.org/2000/svg" ', 1)


def _attributes(match: re.Match[str]) -> str:
    """Convert an artist's metadata to SVG `data-` attributes."""
    content = read(match[1])
    tip = escape(content.get('tip', ''))
    variant = f' data-v="{content["v"]}"' if 'v' in content else ''
    return f'{variant} data-tip="{tip}"' if tip else variant


def _with_opening_tag(text: str, alternative: str, points: str) -> str:
    """Replace the opening `<svg>` tag with one that has an ARIA label and no fixed size."""
    box = re.search(r'viewBox="([^"]*)"', text)
    body = text[text.index('>') + 1 :]
    size = f' viewBox="{box[1]}"' if box else ''
    plot = f' data-plot="{escape(points)}"' if points else ''
    return f'<svg role="img" aria-label="{escape(alternative)}"{size}{plot}>{body}'


def _round_number(number: re.Match[str]) -> str:
    short = f'{float(number[0]):.1f}'.removesuffix('.0')
    return '0' if short == '-0' else short
