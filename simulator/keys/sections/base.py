"""The base class of all scenario sections."""

from __future__ import annotations

from pydantic import ConfigDict

from bosphorus.simulator.signatures.options import AliasedModel


class Section(AliasedModel):
    """A section of a scenario. Unknown keys are rejected, and values are not coerced."""

    model_config = ConfigDict(
        extra='forbid',
        strict=True,
        frozen=True,
        allow_inf_nan=False,
        populate_by_name=True,
        defer_build=True,  # nested sections are built once, with the top-level model
    )
