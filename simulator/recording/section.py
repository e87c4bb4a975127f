"""The `record` section of a scenario: the traces, and what `model.npz` holds besides the model."""

from __future__ import annotations

from pydantic import Field

from bosphorus.simulator.recording.options import RecordOptions


class Record(RecordOptions):
    """Settings that select which trace tables and models a run stores.

    The totals in `summary.json` do not depend on these settings.
    """

    personal_models: bool | None = Field(
        default=None,
        description='Store personal models in `model.npz`, as a run does unless this is false.',
    )


def wants_personal_models(options: RecordOptions) -> bool:
    """Return whether a run with these *options* stores personal models."""
    return not isinstance(options, Record) or options.personal_models is not False
