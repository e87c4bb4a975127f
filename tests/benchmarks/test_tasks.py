"""The cost of the table `tasks` in a run of 10,000 tasks."""

from bosphorus.simulator.training.measurement.updates.task_log import TaskLog
from tests.benchmarks.timing import RoundTimer, Runs, print_ratio, time_in_turns

CLIENTS, ROUNDS = 100, 100


def test_overhead_of_the_table_of_tasks(guard, tmp_path, monkeypatch):
    runs = Runs(tmp_path, CLIENTS, {'data': 'digits', 'model': 'mlp'}, 'fedavg')

    def run_without_log(rounds):
        with monkeypatch.context() as patch:
            patch.setattr(
                TaskLog, 'open', lambda log, _, client, __: log.latest.setdefault(client.id)
            )
            patch.setattr(TaskLog, 'use', lambda *_: None)
            patch.setattr(TaskLog, 'record_transfer', lambda *_: None)
            runs(rounds)

    guard(runs, rounds=10)
    with_log, without_log = time_in_turns(
        RoundTimer(runs, ROUNDS), RoundTimer(run_without_log, ROUNDS)
    )
    label = f'{with_log / CLIENTS * 1e6:.0f} us per task; time added by the table, as a fraction'
    print_ratio(label, with_log / without_log - 1, at_most=0.05)
