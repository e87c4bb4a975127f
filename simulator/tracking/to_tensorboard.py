"""Write runs as TensorBoard event files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from time import time
from typing import Any

from tensorboard.compat.proto.event_pb2 import Event
from tensorboard.compat.proto.summary_pb2 import Summary
from tensorboard.plugins.hparams.summary_v2 import hparams_pb
from tensorboard.summary.writer.event_file_writer import EventFileWriter

from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.results.folder_names import variant_folder
from bosphorus.simulator.results.traces import Status
from bosphorus.simulator.tracking.base import Writer, final_values, flatten, safe_name, values_of

_MAX_STEP = 2**63 - 1


class TensorBoardWriter(Writer):
    """Writes one folder per run. A run that starts again replaces its event file."""

    @property
    def _run_folder(self) -> Path:
        run = self.run
        name = f'{safe_name(run.cell, also="=,")} {run.key}'
        variant = variant_folder(safe_name(run.label or run.variant or 'base'))
        return self.folder / safe_name(run.scenario) / variant / name

    def is_complete(self) -> bool:
        """Return whether the finished run has been written."""
        return (self._run_folder / 'finished').exists()

    def open(self) -> None:
        """Start a new event file with the run's settings."""
        for file in (
            self._run_folder / 'finished',
            *self._run_folder.glob('events.out.tfevents.*'),
        ):
            file.unlink(missing_ok=True)
        self._events = EventFileWriter(str(self._run_folder))
        self._round = 0
        settings = hparams_pb(flatten(self.run.config), trial_id=self.run.key)
        summary = Summary.FromString(settings.SerializeToString())  # it may be TensorFlow's type
        self._events.add_event(Event(wall_time=time(), summary=summary))

    def write(self, points: Sequence[CurvePoint]) -> None:
        """Log each metric three times, because the step is TensorBoard's only custom axis."""
        for point in points:
            self._round = point.round
            self._add(values_of(point), point.round)
            self._add(point.metrics, point.simulated_seconds * 1e6, 'by_simulated_microseconds/')
            if 'bytes' in point.metrics:
                self._add(point.metrics, point.metrics['bytes'], 'by_bytes/')
        self._events.flush()

    def close(self, status: Status, summary: Mapping[str, Any]) -> None:
        """Log the summary, and close the event file."""
        if values := final_values(summary):
            self._add(values, self._round)
        self._events.close()
        if status == 'finished':
            (self._run_folder / 'finished').touch()

    def location(self) -> str:
        """Return the log directory."""
        return str(self.folder)

    def _add(self, values: Mapping[str, float], step: float, prefix: str = '') -> None:
        scalars = [
            Summary.Value(tag=prefix + name, simple_value=value) for name, value in values.items()
        ]
        step = min(round(step), _MAX_STEP)
        self._events.add_event(Event(wall_time=time(), step=step, summary=Summary(value=scalars)))
