"""Build the monitors that record the metrics of a scenario."""

from __future__ import annotations

from bosphorus.simulator.assembly.learning import regularization_of
from bosphorus.simulator.assembly.setup import RunSetup
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.training import Scoreboard
from bosphorus.simulator.training.basics.options import shared_option
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.scores.attack_success import AttackSuccess
from bosphorus.simulator.training.measurement.scores.builtin import RoundTimes
from bosphorus.simulator.training.measurement.scores.listed import ListedMetrics
from bosphorus.simulator.training.measurement.scores.trainable import TrainableMetrics
from bosphorus.simulator.training.measurement.scores.view import ObservedRun


def build_metrics(setup: RunSetup, board: Scoreboard) -> list[Monitor]:
    """Return the monitors in the order in which they record their metrics."""
    scenario, learning = setup.scenario, board.learning
    monitors: list[Monitor] = []
    if scenario.timing_only and scenario.parallelism is None:
        monitors.append(RoundTimes(board))
    if learning is None or scenario.learning is None:
        return monitors
    if is_torch_model(learning.model):
        monitors.append(TrainableMetrics(board, learning, learning.model))
    # It follows the module's metrics, one of which may have taken the name `robust_accuracy`.
    monitors.append(AttackSuccess(board, learning, setup.adversary))
    if scenario.evaluate.also:
        section, outer = scenario.learning, shared_option(scenario.training, 'server_optimizer')
        optimizers = [section.optimizer, *filter(None, [outer])]
        run = ObservedRun(board, learning, setup.info, regularization_of(section), optimizers)
        monitors.append(ListedMetrics(run, scenario.evaluate.also))
    return monitors
