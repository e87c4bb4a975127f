"""Epidemic learning: each peer samples s receivers per round and averages the models it gets."""

import numpy as np
import pytest


def sent(run, round_):
    """Return to whom each peer has sent in a round."""
    rows = run.table('messages').query('step == @round_')
    return rows.groupby('source').target.apply(sorted).to_dict()


@pytest.mark.slow
@pytest.mark.parametrize(('receivers', 'most'), [(None, 3), (1, 1), (2, 2), (50, 6)])
def test_each_peer_sends_to_s_others_and_averages_what_it_receives(tools, receivers, most):
    experiment = tools.make('star', workers=7, rounds=3)
    run = tools.gossip(experiment, {'epidemic': {'receivers': receivers}}, start='own')
    assert run.summary['messages'] == 3 * 7 * most
    models = run.starts
    for round_ in (1, 2, 3):
        targets = sent(run, round_)
        assert all(len(set(some)) == most and peer not in some for peer, some in targets.items())
        heard = [[peer, *(k for k in range(7) if peer in targets[k])] for peer in range(7)]
        models = np.stack([models[some].mean(axis=0) for some in heard])
    np.testing.assert_allclose(run.models, models, atol=1e-6)
    if most < 6:
        assert sent(run, 1) != sent(run, 2)


def test_receivers_are_neighbors(tools):
    run = tools.gossip(tools.make('ring', workers=9, rounds=2), {'epidemic': {'receivers': 1}})
    rows = run.table('messages')
    assert set((rows.target - rows.source) % 9) == {1, 8}
