"""Warn if peers that send on a timer send faster than their links deliver."""

from __future__ import annotations

from collections import deque
from enum import auto
from typing import Any

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.diagnoses.finished_run import FinishedRun
from bosphorus.simulator.training.measurement.tallies import Tally, reads
from bosphorus.simulator.training.nodes.messages import Sent
from bosphorus.simulator.training.runtime import Node

BACKLOG = 2  # successive messages in transit; chance or a crashed neighbor often delays one
MAX_BACKLOGGED = 0.3  # fraction of the models; requests that coincide by chance give up to 0.2
MIN_UPLOADS = 100  # below which that fraction is not judged


class Uploads(Tally):
    """The tallies of the models that honest peers send in gossip learning."""

    ALL = auto()
    BACKLOGGED = auto()


class UploadHistory:
    """Tallies the models that a program sends while its previous ones are still in transit."""

    def __init__(self, node: Node):
        self._node = node
        self._latest: deque[Sent] = deque(maxlen=BACKLOG)

    def record(self, upload: Sent) -> None:
        """Record a model that has just been sent."""
        if self._node.byzantine:
            return
        self._node.tally(Uploads.ALL)
        if self._is_backlogged():
            self._node.tally(Uploads.BACKLOGGED)
        self._latest.append(upload)

    def _is_backlogged(self) -> bool:
        for earlier in self._latest:
            if earlier.done:
                return False
        return len(self._latest) == BACKLOG


@reads(Uploads)
def warn_of_backlog(run: FinishedRun, /, **_: Any) -> None:
    """Warn if models piled up in the network."""
    uploads = run.tallies[Uploads.ALL]
    backlogged = run.tallies[Uploads.BACKLOGGED]
    if uploads >= MIN_UPLOADS and backlogged > MAX_BACKLOGGED * uploads:
        warn(
            f'Peers sent {backlogged / uploads:.0%} of their models while the previous '
            f'{BACKLOG} were still in transit. They therefore merged outdated models, which can '
            'cost much accuracy. Increase `period`.',
            kind='assumption_violated',
        )
