"""Generate the manual's pictures with the simulator: `make pictures only='report replay'`."""

import sys
import tempfile
from pathlib import Path

import layers
import plots
import screenshots

from analysis.figures.style import use_report_style

ROOT = Path(__file__).parents[3]
FOLDER = ROOT / 'docs' / 'pictures'

FIGURES = {
    'topologies': plots.topologies,
    'all-reduce': plots.all_reduces,
    'synchronization': plots.synchronization,
    'validation': plots.validation,
    'architecture': layers.architecture,
}
SCREENSHOTS = {
    'quickstart': (screenshots.report, ROOT / 'scenarios' / 'quickstart.png'),
    'report': (screenshots.annotated_report, FOLDER / 'report.png'),
    'replay': (screenshots.replay, FOLDER / 'replay.png'),
}


def main(names):
    """Write the pictures with these *names*, or all of them."""
    known = [*FIGURES, *SCREENSHOTS]
    if unknown := [name for name in names if name not in known]:
        sys.exit(f'Unknown picture {unknown[0]!r}. Valid names: {", ".join(known)}.')
    with tempfile.TemporaryDirectory() as runs:
        for name in names or known:
            if name in FIGURES:
                with use_report_style():
                    plots.save(FIGURES[name](Path(runs)), FOLDER / f'{name}.svg')
            else:
                take, file = SCREENSHOTS[name]
                screenshots.save(take(Path(runs)), file)


if __name__ == '__main__':
    main(sys.argv[1:])
