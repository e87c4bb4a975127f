"""`bosphorus calibrate`: fit a device profile to measurements."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from bosphorus.simulator.diagnostics.errors import DataError, QuantityError

if TYPE_CHECKING:
    from bosphorus.simulator.calibration.calibrate import Calibration, Row


FILE = click.Path(exists=True, dir_okay=False)


def _rate(_context: click.Context, _option: click.Parameter, text: str | None) -> float | None:
    from bosphorus.simulator.units import BytesPerSecond, parse_quantity

    try:
        return None if text is None else parse_quantity(text, BytesPerSecond)
    except QuantityError as error:
        raise click.BadParameter(str(error)) from None


def _gpu(_context: click.Context, _option: click.Parameter, text: str | None) -> str | None:
    from bosphorus.simulator.cluster.devices.presets import GPUS, preset_name

    if text is not None and preset_name(text) not in GPUS:
        raise click.BadParameter(f'Expected one of {", ".join(GPUS)}, found {text!r}.')
    return text and preset_name(text)


@click.command()
@click.argument('files', metavar='[MEASURED]...', nargs=-1, type=FILE)
@click.option(
    '--out',
    type=click.Path(dir_okay=False, path_type=Path),
    help='Save the fitted profile to this YAML file.',
)
@click.option(
    '--predict',
    'plans',
    type=FILE,
    help=(
        'Predict the performance of each configuration in this CSV file, using the fitted profile '
        'or, without MEASURED files, the presets.'
    ),
)
@click.option(
    '--json',
    'as_json',
    is_flag=True,
    help='Print the predictions and the error statistics as JSON.',
)
@click.option(
    '--gpus',
    type=click.IntRange(2),
    help='Total number of GPUs. Required if an nccl-tests log does not list its ranks.',
)
@click.option(
    '--gpus-per-node',
    type=click.IntRange(1, 1024),
    help=(
        'Number of GPUs per node, if the input file does not specify it. Defaults to 8 for '
        'training measurements.'
    ),
)
@click.option(
    '--device',
    metavar='GPU',
    callback=_gpu,
    help='GPU preset to use instead of the one named in the input files.',
)
@click.option(
    '--stack',
    type=click.Choice(['megatron', 'fsdp', 'nanotron', 'mixed']),
    help='Software stack to use instead of the `stack` column.',
)
@click.option(
    '--system', metavar='NAME', help='Use only the rows whose `system` column equals NAME.'
)
@click.option(
    '--network-bandwidth',
    metavar='RATE',
    callback=_rate,
    help=(
        'Nominal inter-node bandwidth per GPU, such as "400 Gb/s": the rate of all cards of a '
        'node, divided by its GPUs.'
    ),
)
@click.option(
    '--intra-node-bandwidth',
    metavar='RATE',
    callback=_rate,
    help="Nominal intra-node bandwidth per GPU. Defaults to the GPU's NVLink or PCIe bandwidth.",
)
def calibrate(
    files: tuple[str, ...],
    out: Path | None,
    plans: str | None,
    as_json: bool,
    system: str | None,
    **cluster: Any,
) -> None:
    """Fit a device profile to measurements from real hardware.

    Each MEASURED file is either an nccl-tests log or a CSV file of step times, memory usage or
    collective times. All files must come from the same cluster and software stack. The command
    prints the profile's cross-validated prediction error.

    To use the profile in a scenario, save it with --out and set `cluster.device: {profile: FILE}`.
    """
    from bosphorus.simulator.calibration import calibrate as calibration
    from bosphorus.simulator.calibration.tables import Overrides
    from bosphorus.simulator.diagnostics.notices import collect_warnings
    from bosphorus.simulator.keys.sections.profile_file import format_profile
    from bosphorus.simulator.recording.files import write_text

    overrides = Overrides(**cluster)
    if not files and (plans is None or out is not None):
        raise click.UsageError(
            'Expected a MEASURED file to fit a profile to. To predict with the presets instead, '
            'pass --predict TABLE without --out.'
        )
    _check_out(out, [*files, *([plans] if plans else [])])
    with collect_warnings() as warnings:
        rows = [row for path in files for row in calibration.read_file(path, overrides, system)]
        planned = calibration.read_file(plans, overrides, system) if plans else []
        if files:
            result = calibration.calibrate(rows, overrides)
            predictions = _predictions(planned, result)
        else:
            result, predictions = _preset_predictions(planned)
    for message in warnings:
        click.echo(f'warning: {message}', err=True)
    if out is not None:
        write_text(out, format_profile(result.profile))
    if as_json:
        errors = [accuracy._asdict() for accuracy in result.accuracies]
        click.echo(json.dumps({'rows': predictions, 'errors': errors, 'notes': result.notes}))
    else:
        _show(result, predictions)
        if files:
            click.echo(f'Wrote {out}' if out else 'Use --out FILE to save the profile.')


def _check_out(out: Path | None, inputs: Sequence[str]) -> None:
    from bosphorus.simulator.host.atomic import prepare_output

    if out is None:
        return
    if not out.parent.is_dir():
        raise DataError(f'--out: The folder {out.parent} does not exist. Create it first.')
    if out.exists() and any(out.samefile(path) for path in inputs):
        raise DataError(f'--out: {out} is one of the input files. Choose another file name.')
    prepare_output(out, rb'\A# Device profile\.')


def _preset_predictions(rows: Sequence[Row]) -> tuple[Calibration, list[dict[str, Any]]]:
    """Predict each run with the preset for its GPU and stack, and note the presets' errors."""
    from bosphorus.simulator.calibration.calibrate import Calibration
    from bosphorus.simulator.calibration.measurements import TrainingRow
    from bosphorus.simulator.calibration.predict import prediction_record
    from bosphorus.simulator.cluster.devices.presets import stack_profile
    from bosphorus.simulator.diagnostics.notices import warn

    runs = [row for row in rows if isinstance(row, TrainingRow)]
    if not runs:
        raise DataError(
            '--predict: Collective times cannot be predicted without measurements. Add a '
            'MEASURED file, for example an nccl-tests log.'
        )
    if not all(row.stack for row in runs):
        warn(
            'Rows without a `stack` use the constants of `mixed`. Add the column, or pass --stack.',
            kind='assumed_value',
        )
    profiles = [stack_profile(row.device, row.stack or 'mixed') for row in runs]
    notes = [
        f'{profile.name}, stack {profile.stack}: {profile.calibration}'
        for profile in dict.fromkeys(profiles)
    ]
    predictions = list(map(prediction_record, runs, profiles))
    return Calibration(profiles[0], notes=notes), predictions


def _predictions(rows: Sequence[Row], result: Calibration) -> list[dict[str, Any]]:
    from bosphorus.simulator.calibration.measurements import TrainingRow
    from bosphorus.simulator.calibration.predict import predict_collective, prediction_record
    from bosphorus.simulator.diagnostics.notices import warn

    profile, predictions = result.profile, []
    for row in rows:
        if isinstance(row, TrainingRow):
            if row.profile(profile).peak_flops != profile.peak_flops:
                warn(
                    f'The profile was fitted on {profile.name}, so predictions for '
                    f'{row.device} may be off by 20%.',
                    kind='profile_mismatch',
                )
            if row.stack and profile.stack not in (row.stack, 'mixed'):
                warn(
                    f'The profile was fitted for the stack {profile.stack}, so its error does not '
                    f'apply to rows of {row.stack}.',
                    kind='profile_mismatch',
                )
            predictions.append(prediction_record(row, profile))
        elif result.bandwidths is None:
            raise DataError(
                '--predict: Cannot predict collective times because the input files contain '
                'no measurements of collective operations. Add such measurements, for '
                'example an nccl-tests log.'
            )
        else:
            seconds = predict_collective(row, profile, result.bandwidths)
            predictions.append({'seconds': seconds, 'time_us': seconds and seconds * 1e6})
    return predictions


def _show(result: Calibration, predictions: Sequence[dict[str, Any]]) -> None:
    from bosphorus.simulator.cli.tables import show_table

    heads = ['quantity', 'rows', 'preset, median', 'cross-validated, median', 'mean']
    errors = [
        [quantity, str(rows), *(f'{100 * error:.1f} %' for error in values)]
        for quantity, rows, *values in result.accuracies
    ]
    if errors:
        show_table(heads, errors, f'errors on {result.profile.name}')
    for note in result.notes:
        click.echo(note)
    if predictions:
        cells = [
            [str(number), *map(_cell, prediction.values())]
            for number, prediction in enumerate(predictions, 1)
        ]
        show_table(['row', *predictions[0]], cells, 'predictions')


def _cell(value: float | bool | str | None) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, bool):
        return 'yes' if value else 'no'
    return 'not modeled' if value is None else f'{value:.4g}'
