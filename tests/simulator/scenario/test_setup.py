"""What is known of a run beforehand."""

from simulator.registry.plugins import use_plugins
from simulator.scenario.build.setup import gathered, known_of, samples_a_round

OWN = '''
from simulator.plugin import algorithm


@algorithm
def mine(node, *, steps: list[int] = (1, 2)):
    """Train for other steps on each worker."""
    for _ in node.rounds():
        node.model = yield node.train(node.model, steps[node.id])


BOSPHORUS = {'training': {'mine': mine}}
'''


def test_nobody_can_tell_the_samples_of_steps_that_are_no_number(tmp_path, runs):
    (tmp_path / 'mine.py').write_text(OWN)
    sets = ['training=mine', 'stop={rounds: null, epochs: 2}']
    with use_plugins([tmp_path / 'mine.py']):
        [spec] = runs(sets=sets, checks=lambda _: ())
        world, setup = known_of(spec.scenario)
        assert samples_a_round(spec.scenario, setup) == 0
        assert gathered(spec.scenario, world, setup).rounds is None
