"""Quorums: the first ones count, once each, whatever else comes."""

from types import SimpleNamespace

from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.simulator.training.nodes.state import Nodes, NodeState, Roster
from bosphorus.simulator.training.runtime.messaging.inbox import Inbox, InboxContext
from bosphorus.simulator.training.runtime.messaging.quorum import Quorum

NO_LOG = SimpleNamespace(record=lambda *_, **__: None)
arrivals = st.lists(st.tuples(st.integers(1, 4), st.integers(0, 5)), max_size=40)


def inbox_with(found):
    """Return an inbox that has got a model of each (round, source), in this order."""
    node = NodeState(0, 0, 0, 'worker', SimpleNamespace(now=0.0), None)
    node.keeps_model = True
    context = InboxContext(Roster(Nodes({0: node}), (0,), ()), None, None, None, None)
    inbox = Inbox(node, context, can_crash=False)
    for place, (round_, source) in enumerate(found):
        message = SimpleNamespace(
            kind='model', round=round_, source=source, place=place, runtime_info={}
        )
        inbox.put(SimpleNamespace(payload=message))
    return inbox


def collect(inbox, count, round_, **more):
    """Return a quorum that waits for *count* models of a round."""
    return Quorum(inbox, NO_LOG, 'model', count, None, round_, **more)


def reached(found, round_, count, **more):
    """Return the quorum, None if there is none yet."""
    return collect(inbox_with(found), count, round_, **more).result


@settings(max_examples=30)
@given(arrivals, st.integers(1, 4), st.integers(1, 6))
def test_a_quorum_is_the_first_message_of_each_of_the_first_senders(found, round_, count):
    first = {}
    for place, (when, source) in enumerate(found):
        if when == round_:
            first.setdefault(source, place)
    quorum = reached(found, round_, count)
    if len(first) < count:
        assert quorum is None
    else:
        earliest = dict(list(first.items())[:count])
        assert [(e.source, e.place) for e in quorum] == sorted(earliest.items())


@settings(max_examples=30)
@given(arrivals, st.integers(1, 4), st.integers(1, 6))
def test_a_quorum_accepts_later_rounds_on_request_latest_first(found, round_, count):
    enough = [
        when
        for when in range(round_, 5)
        if len({source for each, source in found if each == when}) >= count
    ]
    quorum = reached(found, round_, count, later=True)
    assert (quorum.round if quorum else None) == max(enough, default=None)


def test_messages_of_finished_rounds_are_discarded():
    inbox = inbox_with([(1, 3), (2, 3)])
    inbox.node.round = 2
    assert collect(inbox, 1, 2).done
    assert not collect(inbox, 1, 1).done


def test_looking_ahead_keeps_the_messages_of_the_current_round():
    inbox = inbox_with([(1, 3)])
    collect(inbox, 2, 2, later=True)
    late = SimpleNamespace(kind='model', round=1, source=4, runtime_info={})
    inbox.put(SimpleNamespace(payload=late))
    assert [message.source for message in collect(inbox, 2, 1).result] == [3, 4]


def test_a_flooding_sender_counts_once():
    flood = [(1, 3)] * 1000 + [(1, 4)]
    assert reached(flood, 1, 3) is None
    assert [message.source for message in reached(flood, 1, 2)] == [3, 4]


def test_a_node_that_returns_in_the_first_round_waits_for_a_quorum():
    """It asks for the models of the round before: 0."""
    assert reached([(1, 3)], 0, 2, later=True) is None
