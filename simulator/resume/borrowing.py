"""Replay the training of a run that differs only in its cluster, and offer one's own to others.

The index of `sharing` selects runs with the same code, data and settings. The journal then proves
that this run requests the same arithmetic. Whatever fails here, the run trains without a message.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import cache, partial
from pathlib import Path
from time import perf_counter
from typing import TYPE_CHECKING, Any

from bosphorus.simulator.identity.input_log import InputLog
from bosphorus.simulator.learning.optimizers.optimizer import module_update
from bosphorus.simulator.recording.store import Store, StoreError
from bosphorus.simulator.registry.plugins import have_changed_state
from bosphorus.simulator.results.stored_paths import absolute_path
from bosphorus.simulator.resume.header import Head, read_head
from bosphorus.simulator.resume.sharing import Entry, Offer, SharedTraining
from bosphorus.simulator.resume.snapshots import ENDED_EARLY, Snapshots
from bosphorus.simulator.scenario.tools.changes import learning_depends_on_timing
from bosphorus.simulator.scenario.tools.plugins import plugin_components
from bosphorus.simulator.training import Experiment
from bosphorus.simulator.training.basics.journal.journal import Journal, checksum_of
from bosphorus.simulator.training.basics.run_info import nodes_with

if TYPE_CHECKING:
    from bosphorus.simulator.assembly.setup import RunSetup
    from bosphorus.simulator.scenario import RunSpec

MIN_SAMPLE_SECONDS = 0.2  # of rounds, before their share of arithmetic is reported


class Borrowing:
    """One run's use of the runs on other clusters. Without *shared*, it only reports `saving`.

    Attributes
    ----------
    is_borrowed : bool
        Whether the current attempt replays such a run.
    """

    def __init__(
        self,
        shared: SharedTraining | None,
        spec: RunSpec,
        folder: Path,
        manifest: Mapping[str, Any],
    ):
        self._shared = shared
        self._folder = folder
        self._key = manifest.get('resume_key', '')
        self._plugins = plugin_components(spec) if 'plugins' in manifest else set()
        self._files = [str(absolute_path(path, folder)) for path in manifest.get('files', ())]
        self._layout = 0
        self._depends_on_timing: Callable[[], bool] = lambda: True
        self._tried: Offer | None = None
        self._first_round: tuple[float, float] | None = None  # its end, and the skippable seconds
        self._arithmetic: int | None = None
        self.is_borrowed = False

    def should_lend(self, arithmetic: int) -> bool:
        """Return whether later runs of the command need a snapshot with this checksum."""
        shared = self._shared
        if shared is None or shared.loans is None or self.is_borrowed:
            return False
        self._arithmetic = arithmetic
        return shared.is_worth_a_loan(self._entry(), depends_on_timing=self._depends_on_timing())

    def begin(self, setup: RunSetup) -> None:
        """Note what an attempt's cluster decides before the first round."""
        self._layout = layout_of(setup)
        self._depends_on_timing = cache(partial(learning_depends_on_timing, setup))
        self._first_round = None
        self._arithmetic = None

    def borrow(self, store: Store, own: Head) -> Head | None:
        """Copy a snapshot into *store*, and return the head to start from. A run tries only one."""
        if self._shared is None or self._tried is not None:
            return None
        for offer in self._shared.offers(self._layout):
            if self.has_changed_plugins():  # an earlier run has collected output, as this one will
                return None
            inputs = InputLog(offer.folder, self._files)
            if inputs.changes() or inputs.has_edited_cluster_file():
                continue
            with suppress(StoreError):
                if head := _copy_snapshot(offer, store, own):
                    self._tried = offer
                    self.is_borrowed = True
                    return head
        return None

    def forget_attempt(self) -> None:
        """Prepare for another attempt at the run."""
        self.is_borrowed = False
        if self._shared is not None and self.has_changed_plugins():
            # A script's variables cannot be reset, so its user must run it again.
            self._shared.forget()
            self._shared = None

    def prepare(self, journal: Journal, experiment: Experiment) -> None:
        """Tell a new journal where the user's objects come from."""
        bindings = journal.bindings
        bindings.has_custom_programs = experiment.has_custom_programs
        bindings.has_changed_variables = self.has_changed_plugins
        if experiment.optimizer is not None:
            bindings.trusted.append(module_update(experiment.optimizer.update))

    def copy_inputs(self) -> None:
        """Log the files that the skipped work has read, as training would have."""
        if self._tried is not None:
            InputLog(self._folder, self._files).extend(InputLog(self._tried.folder, self._files))

    def has_changed_plugins(self, name: str | None = None) -> bool:
        """Return whether the run has written to a variable of any plug-in, or of the one *name*.

        Timing may then have passed from one plug-in to another, and a replay would omit or repeat
        the output that a plug-in collects.
        """
        return have_changed_state({key for key in self._plugins if name in (None, key[1])})

    def saving(self, journal: Journal | None) -> float | None:
        """Return `Progress.saving` at the end of a round."""
        is_portable = journal and journal.is_active and journal.bindings.checksum is not None
        if journal is None or not is_portable or self.is_borrowed or self._depends_on_timing():
            return 0.0
        if journal.is_replaying:
            return None
        now = perf_counter()
        # The first round may compile kernels.
        began, before = self._first_round = self._first_round or (now, journal.skippable_seconds)
        if now - began < MIN_SAMPLE_SECONDS:
            return None
        return min(1.0, (journal.skippable_seconds - before) / (now - began))

    def finish(self, snapshots: Snapshots) -> None:
        """Keep, lend or delete the store of the finished run, and list the run in the index."""
        shared = self._shared
        if shared is None:
            snapshots.finish()
            return
        if self._tried is not None and not self.is_borrowed and self._depends_on_timing():
            shared.end_loans()  # the runs that agreed did so by chance
        is_offered = snapshots.is_portable and not self.has_changed_plugins()
        store = snapshots.finish(shared.new_loan() if is_offered else None)
        offered = store if is_offered else None
        if offered or self._tried is not None or self._arithmetic is not None:
            shared.add(self._folder, offered, self._entry())

    def _entry(self) -> Entry:
        assert self._shared is not None  # noqa: S101 - only such a run is listed
        return Entry(
            *('', self._key, self._layout, self._shared.cluster),
            tried=self._tried and sorted(self._tried.differences),
            has_replayed=self.is_borrowed,
            arithmetic=self._arithmetic,
        )


def layout_of(setup: RunSetup) -> int:
    """Return a checksum of all that the data, the model and the attacks take from the cluster."""
    nodes = [nodes_with(setup.graph, role) for role in ('worker', 'server')]
    attackers = [(role, party.devices) for role, party in setup.adversary.by_role.items()]
    gpus = setup.learning and setup.learning.gpus
    return checksum_of(repr((nodes, attackers, setup.shard_count, setup.borrowers, gpus)))


def _copy_snapshot(offer: Offer, store: Store, own: Head) -> Head | None:
    with closing(Store(offer.store, is_foreign=True)) as foreign:
        if not _suitable_head(foreign, offer, own):
            return None
        store.copy_from(foreign)
    head = _suitable_head(store, offer, own)  # its run may have been repeated meanwhile
    store.write(own._replace(obstacle=ENDED_EARLY).items())  # until the replay is verified
    return head


def _suitable_head(store: Store, offer: Offer, own: Head) -> Head | None:
    """Return the head from which the run with the head *own* would replay *store*, if it can."""
    latest = read_head(store)
    head = latest.portable
    found = latest.key, latest.processor, latest.data, latest.findings, latest.device_type
    if head is None or found != (offer.key, own.processor, own.data, own.findings, own.device_type):
        return None
    return head._replace(key=own.key, wall_seconds=0.0, is_long=latest.is_long, at_stop=None)
