"""Mimic: whom it copies, where honest nodes differ for good and by chance."""

import numpy as np
import pytest

from bosphorus.simulator.registry import ATTACKS
from bosphorus.simulator.robust.attacks import View
from bosphorus.simulator.robust.attacks.mimic import mimic
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers

STEPS, NODES, DIMENSION, NOISE = 30, 8, 40, 0.7


@pytest.fixture
def steps(rng):
    """Heterogeneous nodes: noise hides in one step that node 5 is the farthest along one axis."""
    centres = np.zeros((NODES, DIMENSION))
    centres[:, 3] = [1.0, -1.5, 0.5, -0.5, 1.5, 3.0, -2.0, -2.0]
    return centres + NOISE * rng.standard_normal((STEPS, NODES, DIMENSION))


def copied(steps, **options):
    """Return whom a run copies in each step."""
    memory, own = {}, np.zeros((2, DIMENSION))
    found = []
    for step, honest in enumerate(steps):
        sent = mimic(View(honest, own, step=step, memory=memory), **options)
        assert (sent[0] == sent[1]).all()
        found.append(int(np.flatnonzero((honest == sent[0]).all(axis=1)).item()))
    return found


def test_mimic_keeps_copying_the_outlier_after_its_warmup(steps):
    found = copied(steps, warmup=20)
    assert set(found[19:]) == {5}
    assert found == copied(steps, warmup=20)
    alone = [copied(step[None])[0] for step in steps]
    assert len(set(alone)) > 2  # no single step tells


def test_the_victim_is_that_of_the_definition(steps):
    """In the limit Oja's rule finds the first principal direction over all steps."""
    seen = steps.reshape(-1, DIMENSION) - steps.mean(axis=(0, 1))
    top = np.linalg.svd(seen, full_matrices=False)[2][0]
    assert copied(steps, warmup=STEPS)[-1] == np.argmax(np.abs(steps.sum(axis=0) @ top))


def test_a_given_victim_is_copied_from_the_start(steps):
    assert copied(steps, victim=4) == [4] * STEPS


def test_mimic_tracks_its_victim_by_id_and_repeats_it_while_silent(steps):
    memory, own = {}, np.zeros((1, DIMENSION))

    def sent(step, senders):
        honest = steps[step][senders]
        view = View(honest, own, step=step, memory=memory, senders=senders)
        return mimic(view, victim=2)[0]

    assert (sent(0, [1, 4, 6]) == steps[0][6]).all()
    assert (sent(1, [6, 7]) == steps[1][6]).all()
    assert (sent(2, [0, 1, 2]) == steps[1][6]).all()


def test_mimic_survives_a_diverged_run(steps):
    steps[0, 2, 0], steps[1, 1, 0] = np.nan, np.inf
    memory, own = {}, np.zeros((1, DIMENSION))
    for step, honest in enumerate(steps):
        sent = mimic(View(honest, own, step=step, memory=memory), warmup=STEPS)
    assert (sent[0] == steps[-1][5]).all()


def test_an_adversary_keeps_separate_state_per_receiver(steps):
    choice = ATTACKS.read({'mimic': {'warmup': 1}})
    mind = Adversary([Attackers('workers', (9,), (choice,))], Seeds(7))
    own = np.zeros((1, DIMENSION))

    def attack(step, about):
        order = list(range(NODES)) if about == 'a' else [3, 4]
        honest = steps[step][order]
        told = mind.attacked('workers', own, lambda: honest, step=step, senders=order, about=about)
        return int(np.flatnonzero((steps[step] == told).all(axis=1)).item())

    first = [attack(0, 'a'), attack(0, 'b')]
    assert first[0] != first[1]
    assert all([attack(step, 'a'), attack(step, 'b')] == first for step in range(1, 9))
