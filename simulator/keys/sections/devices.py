"""The `cluster.device` section, with defaults from device presets and profiles."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from math import isclose
from typing import Annotated, Any, ClassVar, Self

from annotated_types import Ge, Le
from pydantic import (
    AfterValidator,
    GetJsonSchemaHandler,
    WithJsonSchema,
    field_validator,
    model_validator,
)
from pydantic_core import CoreSchema

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.cluster.devices.presets import (
    DEFAULT_STACK,
    PRESETS,
    Stack,
    preset_name,
    settings_of,
    stack_profile,
)
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.cluster.distributions import KindOrLaw, RateOrLaw, SizeOrLaw, SpeedOrLaw
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.keys.sections.base import Section
from bosphorus.simulator.keys.sections.profile_file import read_profile
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.units import FlopsPerSecond, InputFile, Seconds, format_quantity


def _known_preset(written: str) -> str:
    if name := preset_name(written):
        return name
    raise ValueError(
        f'Unknown device {written!r:.40}. Valid presets: {", ".join(PRESETS)}. For another '
        'device, specify its sustained speed and memory, such as {speed: 400 TFLOPS, '
        'memory: 80 GB}.'
    )


_NAMES: dict[str, Any] = {'type': 'string', 'examples': [*PRESETS]}


class WithPreset(Section):
    """A section whose omitted keys are filled in from a device preset.

    A string in place of the section selects the preset.
    """

    shorthand: ClassVar[str] = 'preset'

    preset: Annotated[str, AfterValidator(_known_preset), WithJsonSchema(_NAMES)] | None = None
    """Named device, such as A100 or H100, that supplies the speed and the memory."""
    samples_per_second: Annotated[float, Ge(1e-6), Le(1e12)] | None = None
    """Training throughput measured on one device alone, such as images per second.

    It sets the time of the forward and backward passes, and is more accurate than a preset.
    """
    step_time: (
        Annotated[Seconds, Ge(1e-9), Le(1e9), Alias(alternative='samples_per_second')] | None
    ) = None
    """Time of one training step at `learning.batch_size`, measured on one device alone.

    It is an alternative to `samples_per_second`.
    """

    @field_validator('samples_per_second', 'step_time', mode='before')
    @classmethod
    def _reject_distribution(cls, value: Any) -> Any:
        if isinstance(value, Mapping | list):
            raise ValueError(
                'Expected one measured value, found a distribution or a list. To sample the time '
                'of every step, keep one value here and scale it with `cluster.stragglers: '
                '{per_step: {factor: {exponential: {mean: 1}}}}`. `factor` takes any distribution.'
            )
        return value

    @model_validator(mode='after')
    def _check_one_measurement(self) -> Self:
        if self.samples_per_second is not None and self.step_time is not None:
            raise ValueError(
                '`samples_per_second` and `step_time` cannot both be set. Remove one of them.'
            )
        return self

    @property
    def is_measured(self) -> bool:
        """Whether the section states a measured training step."""
        return self.samples_per_second is not None or self.step_time is not None

    @model_validator(mode='before')
    @classmethod
    def _fill_in(cls, data: Any) -> Any:
        if isinstance(data, str):
            data = {'preset': _known_preset(data)}
        return {**cls._supplied(data), **data} if isinstance(data, dict) else data

    @classmethod
    def _supplied(cls, data: Mapping[str, Any]) -> Mapping[str, Any]:
        written = data.get('preset')
        name = preset_name(written) if isinstance(written, str) else None
        return PRESETS[name].settings if name else {}

    def device_profile(self) -> DeviceProfile | None:
        """Return the device profile of the preset, or None."""
        return PRESETS[self.preset].profile if self.preset else None

    def float32_speed(self) -> float | None:
        """Return the sustained FLOP/s of a float32 model according to the profile, or None."""
        profile = self.device_profile()
        return profile.sustained_flops * profile.float32_speed if profile else None

    @classmethod
    def __get_pydantic_json_schema__(
        cls, core_schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        schema = handler(core_schema)
        handler.resolve_ref_schema(schema)['type'] = ['object', 'string']
        return schema


class Device(WithPreset):
    """Compute speed, memory and type of every host."""

    without: ClassVar[Mapping[str, str]] = dict.fromkeys(
        ('gpu', 'type', 'model', 'name'),
        'To select a device preset, use its name alone, as in `device: A100`.',
    )

    profile: InputFile | None = None
    """File from `bosphorus calibrate` that supplies the speed, the memory and fitted constants."""
    stack: Stack | None = None
    """Software stack whose constants the preset uses for plans and decoders.

    The default is `fsdp` under `parallelism.zero: 3`, and otherwise `megatron`.
    """
    nvls_tree: bool | None = None
    """Set to false if all-reduces across nodes do not use NVLink SHARP, as H100 and later can."""
    speed: SpeedOrLaw = 1e12
    """Sustained compute speed: a value, or a distribution that is sampled once per device."""
    reduce: RateOrLaw | None = None
    """Rate at which a collective sums received bytes. By default, summing takes no time."""
    memory: SizeOrLaw | None = None
    """Memory capacity per device. By default there is no limit."""
    kind: KindOrLaw | None = None
    """Device type for operations that require one: a name such as gpu, or a distribution."""

    @classmethod
    def _supplied(cls, data: Mapping[str, Any]) -> Mapping[str, Any]:
        path = data.get('profile')
        if data.get('stack') not in (None, 'mixed') and data.get('preset') is None:
            raise ValueError(
                '`stack` selects the constants of a preset. Add one, as in {preset: H100, '
                'stack: megatron}, or remove `stack`.'
            )
        if not isinstance(path, str):
            return super()._supplied(data)
        if data.get('preset') is not None:
            raise ValueError('`preset` and `profile` cannot both be set. Remove one of them.')
        if {'speed', 'memory'} <= data.keys():  # a stored run opens without its input files
            return {}
        try:
            return settings_of(read_profile(path))
        except ScenarioError as error:
            raise ValueError(' '.join(problem.format() for problem in error.problems)) from None

    def device_profile(self) -> DeviceProfile | None:
        """Return the device profile from the profile file or the preset, or None."""
        if self.profile is not None:
            profile = read_profile(self.profile)
        elif self.preset is None or PRESETS[self.preset].profile is None:
            return None
        else:
            profile = stack_profile(self.preset, self.stack or DEFAULT_STACK)
        return replace(profile, switch_tree_gain=1.0) if self.nvls_tree is False else profile

    def is_supplied(self, key: str) -> bool:
        """Return whether the setting *key* matches the value in the device preset or profile."""
        if key == 'speed' and self._has_float32_speed():
            return True
        defaults = Device(preset=self.preset, profile=self.profile)
        supplied = defaults.model_fields_set - {'preset', 'profile'}
        return key in supplied and getattr(self, key) == getattr(defaults, key)

    def _has_float32_speed(self) -> bool:
        speed = self.float32_speed()
        return speed is not None and isinstance(self.speed, float) and isclose(self.speed, speed)

    def notes(self, *, has_plan: bool = False, states_speed: bool = False) -> Iterator[str]:
        """Yield a one-line summary of the device preset or profile for `bosphorus check`.

        *states_speed* indicates that the scenario file sets `speed`.
        """
        if profile := self.device_profile():
            name, source = profile.name, profile.calibration
            if self.preset and has_plan:
                assumed = '' if self.stack else ' assumed (set `cluster.device.stack`)'
                source = f'stack {profile.stack}{assumed}, {source}'
            elif self.is_measured:
                source = 'with the measured speed for training steps'
            elif self.preset and states_speed:
                source = 'with the stated speed'
            elif self.preset and not self.is_supplied('speed'):
                source = 'predicted for this model and batch size; a measured step is better'
            elif self.preset:
                precision = 'float32' if self._has_float32_speed() else 'half-precision'
                source = (
                    f'a rough speed for large {precision} models; uncalibrated without '
                    '`parallelism`'
                )
        elif self.preset:
            name, source = self.preset, PRESETS[self.preset].description
        else:
            return
        values = []
        if not isinstance(self.speed, Choice) and not self.is_measured:
            values.append(f'{format_quantity(self.speed, FlopsPerSecond, 3)} sustained')
        if isinstance(self.memory, float):
            values.append(f'{self.memory / 2**30:.3g} GiB of memory')
        yield f'device {name}: {", ".join([*values, source])}'
