"""Check that a poisoning attack equals honest training on data that was poisoned in advance.

These attacks need class labels, which the problem with the known optimum does not have.
"""

from dataclasses import dataclass
from functools import partial

import numpy as np

from bosphorus.simulator.contracts.optimum.features import Feature
from bosphorus.simulator.contracts.optimum.problem import SIZES, WORKERS, Problem
from bosphorus.simulator.contracts.optimum.verdict import Verdict, unfinished
from tests.combinations.exact import compare_models, short_setup
from tests.combinations.timing import add_attack, can_be_attacked

TRIGGER = 2.0
TARGET = 1
ATTACKS = {
    'label_flip': {},
    'backdoor': {'target': TARGET, 'fraction': 1.0, 'features': 1, 'value': TRIGGER},
}
POISONING = {
    name: Feature(
        name, 'poisoning', partial(add_attack, attack={name: options}), needs=can_be_attacked
    )
    for name, options in ATTACKS.items()
}

# Their validators read the clean data, so the two runs differ by design. They only have to finish.
READS_CLEAN_DATA = ('btard', 'gauntlet')


@dataclass(frozen=True)
class LabeledProblem(Problem):
    """Worker i has the classes i and i + 1. The samples of `attacker` are poisoned by `attack`."""

    attack: str = ''
    attacker: int = 0

    def save(self, folder):
        owners = np.repeat(np.arange(WORKERS), SIZES)
        labels = (owners + np.arange(len(owners)) % 2) % WORKERS
        noise = np.random.default_rng(0).normal(size=(len(owners), 2))
        inputs = (self.inputs[owners, None] * noise).astype(np.float32)
        test_set = {'test_inputs': inputs.copy(), 'test_targets': labels.copy()}
        rows = owners == self.attacker
        if self.attack == 'label_flip':
            labels[rows] = WORKERS - 1 - labels[rows]
        elif self.attack == 'backdoor':
            labels[rows] = TARGET
            inputs[rows, -1] = TRIGGER
        path = folder / f'labeled-{self.curved}-{self.attack}-{self.attacker}.npz'
        if not path.exists():
            np.savez(path, site=owners, test_site=owners, inputs=inputs, targets=labels, **test_set)
        return path


def run_with_labels(lab, setup, poisoned_by=''):
    [attacker] = setup.sections['adversary']['workers']['nodes']
    setup.problem = LabeledProblem(
        curved=setup.problem.curved, matrix=True, attack=poisoned_by, attacker=attacker
    )
    setup.learning['data'] = {'npz': {'path': str(setup.problem.save(lab.folder))}}
    return lab.run(setup)


def check_poisoned(lab, subject, features):
    [attack] = [feature for feature in features if feature.name in POISONING]
    attacked = run_with_labels(lab, short_setup(subject, features))
    if verdict := unfinished(attacked):
        return verdict
    if subject.algorithm in READS_CLEAN_DATA:
        return Verdict('exempt', 'Its validators read the clean data.')
    setup = short_setup(subject, [feature for feature in features if feature is not attack])
    # The worker remains an attacker, because only honest peers count toward the final model.
    dormant = {'nodes': [WORKERS - 1], 'attack': 'sign_flip', 'from': '1000000 s'}
    setup.sections.setdefault('adversary', {'workers': dormant})
    reference = run_with_labels(lab, setup, poisoned_by=attack.name)
    if verdict := unfinished(reference):
        return verdict
    problem = compare_models(attacked, reference)
    return Verdict('wrong', problem) if problem else Verdict('right')
