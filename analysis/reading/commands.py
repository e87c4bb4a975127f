"""Find the command that last requested each run."""

from __future__ import annotations

from collections.abc import Sequence

from bosphorus.analysis.reading.load import Run


def find_commands(runs: Sequence[Run]) -> dict[Run, str]:
    """Return an identifier of each run's command.

    Runs before 0.7.0 do not record it. They count as one command unless two have the same position.
    """
    is_one = len({(run.name, run.manifest.get('order')) for run in runs}) == len(runs)
    return {
        run: run.manifest.get('sweep') or run.manifest.get('request') or ('' if is_one else run.id)
        for run in runs
    }
