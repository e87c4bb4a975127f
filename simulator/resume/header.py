"""The item of a store that describes its run and its snapshot."""

from __future__ import annotations

from typing import Any, NamedTuple

from bosphorus.simulator.recording.store import STORE, Store, StoreError
from bosphorus.simulator.training.basics.journal.journal import Bookmark
from bosphorus.simulator.training.basics.usage import Findings
from bosphorus.simulator.training.measurement.progress.stopping import Stop

_NAME = 'head'


class Head(NamedTuple):
    """The description of a store.

    Attributes
    ----------
    key : str
        The run's resume key, which runs share if they differ only in `stop`.
    processor, data : str
        The processor type and vector width, and the dataset's hash, which the key does not cover.
    findings : Findings
        What the recorded attempt knew about the algorithm.
    bookmark : Bookmark
        Where the snapshot was taken. It has no steps if there is no snapshot.
    obstacle : str
        Why there is no snapshot, as a clause.
    rounds, steps, epochs, seconds, epsilon : float
        The run's progress at the snapshot.
    tokens : int
        The tokens that it had trained on.
    wall_seconds : float
        The time that the run and its predecessors took until then.
    at_stop : Head, optional
        Set if `stop` has affected the run before the snapshot, for example because the fastest
        worker has finished. It describes the earlier snapshot that a longer run must use.
    device_type : str
        The type of the device on which PyTorch has computed.
    missing_gradients : tuple of int
        The parameters of a PyTorch module that have lacked a gradient in the skipped steps.
    state_per_worker : float
        The bytes from which the default size limit follows. See `SizeLimit`.
    is_long : bool
        Whether the recorded training is worth keeping, even if a replay has taken its place.
    """

    key: str
    processor: str
    data: str = ''
    findings: Findings = Findings()
    bookmark: Bookmark = Bookmark()
    obstacle: str = ''
    rounds: int = 0
    steps: float = 0.0
    epochs: float = 0.0
    seconds: float = 0.0
    wall_seconds: float = 0.0
    at_stop: Head | None = None
    device_type: str = 'cpu'
    missing_gradients: tuple[int, ...] = ()
    epsilon: float = 0.0
    state_per_worker: float = 0.0
    tokens: int = 0
    is_long: bool = False

    @property
    def portable(self) -> Head | None:
        """The snapshot for a run that differs only in its cluster, if there is one.

        The earlier one lets that run leave a snapshot for a longer run too.
        """
        heads = (head for head in (self.at_stop, self) if head and head.bookmark.steps)
        return next((head for head in heads if head.bookmark.bindings is not None), None)

    def is_within(self, stop: Stop) -> bool:
        """Return whether a run with the limits *stop* gets as far as the snapshot."""
        pairs = [
            (stop.rounds, self.rounds),
            (stop.steps, self.steps - 1e-6),
            (stop.epochs, self.epochs),
            (stop.tokens, self.tokens),
            (stop.time, self.seconds),
            (stop.epsilon, self.epsilon),
        ]
        return all(limit is None or progress <= limit for limit, progress in pairs)

    def items(self) -> dict[str, Any]:
        """Return the item to write to a store."""
        return {_NAME: _to_fields(self)}


def read_head(store: Store) -> Head:
    """Return the head of a store.

    Raises
    ------
    StoreError
        If the store is damaged, or was written by another version.
    """
    fields = store.read(_NAME)
    try:
        return _from_fields(fields)
    except (TypeError, KeyError) as error:
        raise StoreError(f'{STORE} was written by another version') from error


def _to_fields(head: Head) -> dict[str, Any]:
    findings = [sorted(part) for part in head.findings]
    at_stop = head.at_stop and _to_fields(head.at_stop)
    return {**head._asdict(), 'findings': findings, 'at_stop': at_stop}


def _from_fields(fields: dict[str, Any]) -> Head:
    findings = Findings(*map(frozenset, fields['findings']))
    at_stop = fields['at_stop'] and _from_fields(fields['at_stop'])
    return Head(**{**fields, 'findings': findings, 'at_stop': at_stop})
