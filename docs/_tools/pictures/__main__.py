"""Generate the manual's pictures with the simulator: `make pictures only='report player'`."""

import argparse
import sys
import tempfile
from functools import partial
from pathlib import Path

import layers
import plots
import screenshots
import starters

from bosphorus.analysis.figures.style import use_report_style

ROOT = Path(__file__).parents[3]
FOLDER = ROOT / 'docs' / 'pictures'

FIGURES = {
    'topologies': plots.topologies,
    'all-reduce': plots.all_reduces,
    'synchronization': plots.synchronization,
    'gpu-clusters': plots.gpu_cluster_steps,
    'real-quickstart': plots.real_quickstart,
    'real-training': plots.real_training,
    'validation': plots.validation,
    'architecture': layers.architecture,
}
# Pictures that show rows of figures from the report of a shipped study, or of a page's example.
STUDY_FIGURES = {
    'node-traffic': ('start/traffic', [['node-bytes', 'path'], ['matrix']]),
}
EXAMPLE_FIGURES = {
    'tutorial-timeline': ('tutorial.md', 'straggler.yaml', [['gantt']]),
    'tutorial-learning': ('tutorial.md', 'straggler.yaml', [['answer', 'path']]),
    'data-parallel': ('guides/data-parallel.md', 'all-reduce.yaml', [['answer', 'path']]),
    'federated': (
        'guides/federated.md',
        'fedavg.yaml',
        [['answer', 'labels'], ['class-accuracy']],
    ),
    'krum': (
        'guides/byzantine-benchmark.md',
        'skewed.yaml',
        [['updates-used'], ['labels', 'class-accuracy']],
    ),
}
SCREENSHOTS = {
    'quickstart': (screenshots.cropped_report, FOLDER / 'quickstart.png'),
    'report': (screenshots.annotated_report, FOLDER / 'report.png'),
    'paper-panels': (screenshots.paper_panels, FOLDER / 'paper-panels.png'),
    'player': (screenshots.player, FOLDER / 'player.png'),
    **{
        name: (partial(screenshots.study_figures, *source), FOLDER / f'{name}.png')
        for name, source in STUDY_FIGURES.items()
    },
    **{
        name: (partial(screenshots.example_figures, *source), FOLDER / f'{name}.png')
        for name, source in EXAMPLE_FIGURES.items()
    },
    'scaling': (
        partial(screenshots.guide_report, 'data-parallel', parts=2, style=screenshots.FIGURES_ONLY),
        FOLDER / 'scaling.png',
    ),
    **{
        guide: (partial(screenshots.guide_report, guide), FOLDER / f'{guide}.png')
        for guide in ('parameter-servers', 'gossip')
    },
}


def main():
    """Write the pictures that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('names', nargs='*')
    draw(parser.parse_args().names)


def draw(names):
    """Write the pictures with these *names*, or all of them."""
    known = [*FIGURES, *SCREENSHOTS, *starters.STARTERS]
    if unknown := [name for name in names if name not in known]:
        sys.exit(f'Unknown picture {unknown[0]!r}. Valid names: {", ".join(known)}.')
    with tempfile.TemporaryDirectory() as runs:
        for name in names or known:
            if name in FIGURES:
                with use_report_style():
                    plots.save(FIGURES[name](Path(runs)), FOLDER / f'{name}.svg')
            elif name in starters.STARTERS:
                starters.save(starters.STARTERS[name], Path(runs), FOLDER / f'{name}.webp')
            else:
                take, file = SCREENSHOTS[name]
                screenshots.save(take(Path(runs)), file)


if __name__ == '__main__':
    main()
