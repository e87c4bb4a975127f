"""A server's record of waiting workers and received gradients."""

from bosphorus.simulator.training.algorithms.server.bookkeeping import WorkerTracker
from bosphorus.simulator.training.algorithms.server.policies import asp, bsp, ssp
from bosphorus.simulator.training.basics.clock_rule import ClockRule


class Push:
    """A gradient, as far as the tracker looks at it."""

    def __init__(self, source):
        self.source, self.version = source, None  # updates after which the model was fetched


def tracker(rule, count, *buffer):
    """Return a tracker whose workers have all been sent the model."""
    found = WorkerTracker(rule, range(count), *buffer)
    assert found.released() == list(range(count))
    return found


def push(tracker, *workers, least=None):
    """Let workers push; return by whom an update is then, and from which models, if one is made."""
    for push in map(Push, workers):
        push.version = tracker.updates - tracker.pushed(push)
    return [(push.source, push.version) for push in tracker.take_gradients(least)]


def test_enough_gradients_form_an_update_and_are_consumed():
    server = tracker(ClockRule(2), 4)
    assert push(server, 3) == []
    assert push(server, 1) == [(1, 0), (3, 0)]
    assert push(server) == []
    assert push(server, 0) == []


def test_an_overdue_round_accepts_fewer_gradients():
    server = tracker(bsp(9), 9)
    assert push(server, 0, least=2) == []
    assert push(server, 1) == []
    assert push(server, least=2) == [(0, 0), (1, 0)]


def test_a_restarted_workers_pushes_are_discarded():
    for server in (tracker(bsp(2), 2), tracker(asp(2), 2, 2)):
        assert push(server, 0) == []
        server.joined(0)
        assert push(server, 1) == []
        server.released()
        assert push(server, 0) == [(0, 0), (1, 0)]


def test_a_worker_counts_once_if_only_the_latest_gradient_is_kept():
    server = tracker(asp(3), 3, 2)
    for _ in range(3):
        assert push(server, 0) == []
    assert push(server, 1) == [(0, 0), (1, 0)]
    assert push(server) == []  # each arrival makes one update
    assert server.released() == [0, 1]
    assert push(server, 1) == [(0, 0), (1, 1)]


def test_gradients_that_are_too_stale_are_dropped():
    server = tracker(asp(3), 3, 2, 0)
    assert push(server, 0, 1) == [(0, 0), (1, 0)]
    assert push(server, 2) == []
    server.released()
    assert push(server, 0) == []
    assert push(server, 1) == [(0, 1), (1, 1)]


def test_the_model_is_sent_to_workers_that_may_proceed():
    server = tracker(bsp(3), 3)
    assert push(server, 1) == []
    assert server.released() == []
    assert push(server, 0, 2) != []
    assert server.released() == [0, 1, 2]
    server = tracker(asp(3), 3)
    assert push(server, 2) == [(2, 0)]
    assert server.released() == [2]


def test_no_worker_gets_more_than_s_rounds_ahead_of_the_slowest():
    server = tracker(ssp(2, staleness=1), 2)
    push(server, 0)
    assert server.released() == [0]
    push(server, 0)
    assert server.released() == []
    push(server, 1)
    assert server.released() == [0, 1]


def test_staleness_is_the_updates_since_a_worker_has_fetched():
    server = tracker(asp(2), 2)
    assert server.pushed(Push(0)) == 0
    assert server.take_gradients()
    assert server.pushed(Push(1)) == 1


def test_a_worker_that_lost_the_model_gets_it_again():
    server = tracker(bsp(2), 2)
    server.joined(1)
    assert server.released() == [1]
