"""The features with which training algorithms are tested.

A feature is a function that changes a `Setup`: its scenario, and what the run promises. Features
are applied in the order of this file, so those that change the number of steps come first.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any

import numpy as np

from bosphorus.simulator.contracts.optimum.problem import SIZES, WORKERS
from bosphorus.simulator.contracts.optimum.setup import Setup, Subject, effective_steps
from bosphorus.simulator.training.algorithms.federated.secure_settings import SecureCosts

QUICK = 24  # rounds that are enough without noise
NOISY = 96
MOMENTUM = 0.5
TOP_K = [{'top_k': {'fraction': 0.34}}, 'error_feedback']

Enable = Callable[[Setup], None]


@dataclass(frozen=True, eq=False)
class Feature:
    """A setting that an algorithm is tested with.

    Attributes
    ----------
    name : str
    group : str
        Features of one group exclude each other.
    enable : callable
        Changes a `Setup`.
    option : str
        The option that an algorithm needs to have.
    needs : callable
        ``(subject) -> bool``: any further requirement.
    rounds : int
        The length of the first attempt.
    warns : collection of str
        The kinds of warning that excuse a wrong result.
    is_byzantine : bool
        Whether it adds an attacker, or a rule that discards updates to tolerate one.
    """

    name: str
    group: str
    enable: Enable
    option: str = ''
    needs: Callable[[Subject], Any] = lambda _: True
    rounds: int = QUICK
    warns: Collection[str] = ()
    is_byzantine: bool = False

    @property
    def description(self) -> str:
        """The first line of the docstring."""
        return (self.enable.__doc__ or '').partition('\n')[0]

    def applies(self, subject: Subject) -> bool:
        """Return whether the feature can be enabled for *subject*."""
        return (not self.option or subject.has(self.option)) and bool(self.needs(subject))


FEATURES: dict[str, Feature] = {}


def feature(group: str, **fields: Any) -> Callable[[Enable], Enable]:
    """Return a decorator that adds a function to `FEATURES`."""

    def register(enable: Enable) -> Enable:
        FEATURES[enable.__name__] = Feature(enable.__name__, group, enable, **fields)
        return enable

    return register


def set_up(
    subject: Subject, features: Collection[Feature], rounds: int, second: float = 1.0
) -> Setup:
    """Return the setup of *subject* with *features* enabled."""
    setup = Setup(subject, rounds, second)
    places = {name: place for place, name in enumerate(FEATURES)}
    for enabled in sorted(features, key=lambda item: places.get(item.name, len(places))):
        enabled.enable(setup)
    if subject.adjust:
        subject.adjust(setup)
    return setup


@feature('steps', needs=lambda subject: subject.has(subject.steps_option))
def local_steps(setup: Setup) -> None:
    """Take three times as many local steps."""
    setup.steps *= 3


@feature('steps', option='local_epochs')
def epochs(setup: Setup) -> None:
    """Train for one local epoch, so that larger clients take more steps."""
    setup.options['local_epochs'] = 1
    setup.steps = 3


@feature('curvature')
def curvature(setup: Setup) -> None:
    """Give the workers' losses different curvatures."""
    setup.vary_problem(curved=True)


@feature('curvature', needs=lambda subject: 'client_drift' in subject.properties.corrects)
def client_drift(setup: Setup) -> None:
    """Vary the curvature, and use enough local steps that FedAvg would miss the optimum."""
    setup.vary_problem(curved=True)
    setup.steps = max(setup.steps, 3)
    setup.travel = 0.9 * setup.rounds  # more rounds do not shrink the step


@feature('batches')
def batch_sizes(setup: Setup) -> None:
    """Use smaller batches on two workers."""
    setup.batches = np.array([4, 4, 4, 4, 2, 2])


@feature('compression', option='compression', rounds=NOISY)
def qsgd(setup: Setup) -> None:
    """Compress with unbiased quantization."""
    setup.options['compression'] = ['qsgd']


@feature('compression', option='compression', rounds=NOISY)
def random_k(setup: Setup) -> None:
    """Compress with unbiased sparsification."""
    setup.options['compression'] = [{'random_k': {'fraction': 0.75}}]


@feature('compression', option='compression', rounds=NOISY)
def top_k(setup: Setup) -> None:
    """Compress with top-k and error feedback."""
    setup.options['compression'] = TOP_K


@feature('compression', option='compression', rounds=NOISY)
def ef21(setup: Setup) -> None:
    """Compress with top-k and EF21."""
    setup.options['compression'] = [TOP_K[0], 'ef21']


@feature('compression', option='compression', rounds=NOISY, warns=('lagging_copies',))
def biased_top_k(setup: Setup) -> None:
    """Compress with top-k and no error feedback. All workers get the same target.

    With different targets, the compression errors do not vanish at the optimum (Beznosikov et al.,
    "On Biased Compression for Distributed Learning", JMLR 2023).
    """
    setup.options['compression'] = [{'top_k': {'fraction': 0.5}}]
    setup.vary_problem(shared=True)
    setup.gain /= 2  # half of each update is dropped


@feature('compression', option='compression', rounds=NOISY)
def powersgd(setup: Setup) -> None:
    """Compress gradients of rank 2 with rank-1 PowerSGD and error feedback."""
    setup.options['compression'] = [{'powersgd': {'rank': 1}}, 'error_feedback']
    setup.vary_problem(matrix=True)


@feature('downloads', option='compression_down')
def down_qsgd(setup: Setup) -> None:
    """Compress downloads with unbiased quantization."""
    setup.options['compression_down'] = ['qsgd']


@feature('downloads', option='compression_down')
def down_top_k(setup: Setup) -> None:
    """Compress downloads with top-k and error feedback."""
    setup.options['compression_down'] = TOP_K


@feature('worker_momentum', option='worker_momentum')
def worker_momentum(setup: Setup) -> None:
    """Apply momentum to what each worker sends."""
    setup.options['worker_momentum'] = MOMENTUM


@feature('optimizer')
def momentum(setup: Setup) -> None:
    """Use SGD with momentum."""
    _add_momentum(setup, nesterov=False)


@feature('optimizer')
def nesterov(setup: Setup) -> None:
    """Use SGD with Nesterov momentum."""
    _add_momentum(setup, nesterov=True)


def _add_momentum(setup: Setup, *, nesterov: bool) -> None:
    setup.optimizer_options |= {'momentum': MOMENTUM, 'nesterov': nesterov}
    if setup.subject.properties.federated:  # clients start each task without momentum
        setup.gain *= effective_steps(setup.steps, MOMENTUM, nesterov=nesterov) / setup.steps
    else:
        setup.gain /= 1 - MOMENTUM


@feature('optimizer', rounds=NOISY)
def adam(setup: Setup) -> None:
    """Use Adam. Where workers run it on their own gradients, they all get the same target.

    Adam normalizes each coordinate, so the mean of local Adam steps is not zero at the optimum of
    the mean loss (Chen et al., "Toward Communication Efficient Adaptive Gradient Method", 2020).
    """
    setup.optimizer = 'adam'
    setup.optimizer_options['betas'] = [MOMENTUM, 0.999]
    setup.scale_free = True
    if not setup.applies_gradients or setup.subject.races:
        setup.vary_problem(shared=True)


@feature('server_optimizer', option='server_optimizer')
def server_momentum(setup: Setup) -> None:
    """Use a server or outer optimizer with momentum."""
    if not setup.applies_gradients:
        setup.steps = max(setup.steps, 2)  # so that even an unknown algorithm sends model changes
    else:
        setup.scale_free = False  # it takes the place of Adam
    name = setup.subject.name_of('server_optimizer')
    setup.options[name] = {'sgd': {'lr': 1 - MOMENTUM, 'momentum': MOMENTUM}}
    setup.scales_server_lr = True
    default = setup.subject.properties.defaults.get('server_optimizer')
    if default and name not in setup.subject.options:
        setup.gain /= default.options['lr'] / (1 - default.options.get('momentum', 0.0))


@feature('schedule')
def schedule(setup: Setup) -> None:
    """Use a cosine learning rate schedule."""
    setup.learning['lr_schedule'] = {'cosine': {'rounds': setup.rounds}}
    setup.gain /= 2


@feature('weight_decay')
def weight_decay(setup: Setup) -> None:
    """Add weight decay of a quarter of the curvature."""
    setup.optimizer_options['weight_decay'] = float(setup.problem.curvatures.mean() / 4)


@feature('speed')
def stragglers(setup: Setup) -> None:
    """Make step times random."""
    setup.cluster['stragglers'] = {'lognormal': {'sigma': 0.8}}


@feature('speed')
def slow_worker(setup: Setup) -> None:
    """Make one worker three times slower."""
    setup.slowdowns[1] = 3


@feature(
    'speed',
    needs=lambda subject: subject.servers and subject.timeout_path and not subject.races,
)
def deadline(setup: Setup) -> None:
    """Set a deadline that three workers always miss and the others always meet."""
    setup.slowdowns |= dict.fromkeys(range(3), 100)
    setup.absent |= {0, 1, 2}
    setup.set_timeout(2.5)


@feature('loss')
def message_loss(setup: Setup) -> None:
    """Lose 5% of the messages."""
    setup.cluster['link']['message_loss'] = 0.05
    setup.add_fault()


@feature('transport')
def tcp(setup: Setup) -> None:
    """Send over TCP, with two streams and 1% packet loss."""
    setup.cluster['transport'] = {'tcp': {'streams': 2}}
    setup.cluster['link']['packet_loss'] = 0.01


@feature('faults')
def crash(setup: Setup) -> None:
    """Crash a worker early, and restart it."""
    setup.add_fault({'churn': {'devices': 2, **_outage(setup)}})


@feature('faults', needs=lambda subject: subject.options.get('replicas'))
def server_crash(setup: Setup) -> None:
    """Crash a replicated server early, and restart it."""
    setup.add_fault({'churn': {'devices': WORKERS, **_outage(setup)}})


def _outage(setup: Setup) -> dict[str, str]:
    return {'at': setup.seconds(3.3), 'until': setup.seconds(6.6)}


@feature('faults', rounds=NOISY)
def churn(setup: Setup) -> None:
    """Crash workers repeatedly, for about one round in 40."""
    periods = {'up': setup.seconds(40 * setup.steps), 'down': setup.seconds(setup.steps)}
    setup.add_fault({'churn': {'devices': '1..5', **periods}})


@feature(
    'faults',
    needs=lambda subject: subject.timeout_path or subject.races or subject.properties.federated,
)
def leave(setup: Setup) -> None:
    """Remove a worker early and permanently."""
    setup.add_fault({'churn': {'devices': 2, 'at': setup.seconds(3.3)}})
    subject = setup.subject
    if subject.timeout_path and not subject.properties.federated and not setup.absent:
        setup.set_timeout(30)
    setup.absent.add(2)


def _samples_clients(subject: Subject) -> bool:
    return subject.has('sampling') and any(map(subject.has, ('clients_per_round', 'concurrency')))


def sample_clients(setup: Setup, sampler: Any) -> int:
    """Make each server select two thirds of its clients with *sampler*, and return how many."""
    count = 4 // max(1, setup.subject.servers - 1)
    option = 'clients_per_round' if setup.subject.has('clients_per_round') else 'concurrency'
    setup.options |= {option: count, 'sampling': sampler}
    return count


@feature('clients', needs=_samples_clients, rounds=NOISY)
def sampling(setup: Setup) -> None:
    """Sample four of the six clients per round uniformly."""
    setup.cohort = sample_clients(setup, 'uniform')


@feature('clients', needs=_samples_clients, rounds=NOISY)
def by_size(setup: Setup) -> None:
    """Sample four of the six clients per round in proportion to their size."""
    sample_clients(setup, 'by_size')
    if 'client_drift' not in setup.subject.properties.corrects:  # control variates undo sampling
        setup.objective = 'samples'


@feature('clients', option='min_clients', needs=_samples_clients, rounds=NOISY)
def min_clients(setup: Setup) -> None:
    """Sample four of the six clients per round, and require at least half of them."""
    setup.cohort = sample_clients(setup, 'uniform')
    setup.options['min_clients'] = max(2, setup.cohort // 2)


@feature('clients', option='privacy', rounds=NOISY)
def privacy(setup: Setup) -> None:
    """Add differential privacy with Poisson sampling, a wide clipping norm and little noise."""
    sample_clients(setup, 'poisson')
    setup.options['privacy'] = {'clip': 10.0, 'noise_multiplier': 1e-4}
    setup.objective = 'uniform'
    setup.gain *= 1 - len(setup.absent) / WORKERS  # the sum is divided by the expected cohort


@feature('compression', option='secure_aggregation')
def secure_aggregation(setup: Setup) -> None:
    """Aggregate securely, with computation times that are too short to move a fault or deadline."""
    costs = dict.fromkeys(SecureCosts.model_fields, '0 s')
    setup.options['secure_aggregation'] = {'costs': costs}


@feature('weighting', option='weighted')
def weighted(setup: Setup) -> None:
    """Weight each update by its batch size."""
    setup.options['weighted'] = True


@feature('weighting', option='weighting')
def other_weighting(setup: Setup) -> None:
    """Use the `weighting` that is not the default."""
    default = setup.subject.objective or setup.subject.properties.objective
    setup.options['weighting'] = 'uniform' if default == 'samples' else 'samples'
    if setup.options.get('sampling') != 'by_size' or default != 'samples':
        setup.objective = setup.options['weighting']  # otherwise the sampler weights by size
    if 'client_drift' in setup.subject.properties.corrects and setup.objective == 'samples':
        # Absent clients now dilute the mean control variate by their fraction of the samples.
        setup.gain *= np.delete(SIZES, list(setup.absent)).mean() / SIZES.mean()


def use_rule(setup: Setup, rule: Any, mixing: Any) -> None:
    """Aggregate with *rule*, or with *mixing* in gossip. Such rules ignore sample counts."""
    setup.options['aggregation'] = mixing if setup.subject.mixes else rule
    if setup.subject.has('overlay'):
        setup.options['overlay'] = 'complete'
    if setup.options.get('sampling') != 'by_size':
        setup.objective = 'uniform'


@feature('rule', option='aggregation')
def wide_clipping(setup: Setup) -> None:
    """Use a robust rule whose radius is too large to clip anything."""
    radius = {'radius': 1e5}
    use_rule(setup, {'centered_clipping': radius}, {'self_centered_clipping': radius})


@feature('rule', option='aggregation', warns=('rule_bypassed',), is_byzantine=True)
def trimmed_mean(setup: Setup) -> None:
    """Use a trimmed mean without an attacker."""
    use_rule(setup, {'trimmed_mean': {'f': 1}}, {'trimmed_mean': {'f': 1}})
    setup.trimmed = True
    if setup.problem.curved:  # which values are trimmed would depend on the curvatures
        setup.vary_problem(shared=True)


@feature(
    'rule', option='aggregation', warns=('rule_bypassed', 'tolerance_exceeded'), is_byzantine=True
)
def attacker(setup: Setup) -> None:
    """Let a worker send huge values to a rule that drops the farthest vector."""
    use_rule(setup, {'cge': {'f': 1}}, {'nearest_neighbor_averaging': {'f': 1}})
    attack = {'constant': {'value': 30000}}
    worker = min(set(range(WORKERS)) - setup.absent)  # a late attacker would never reach the rule
    setup.sections['adversary'] = {'workers': {'nodes': [worker], 'attack': attack}}
    setup.absent.add(worker)


@feature(
    'rule',
    option='local_epochs',
    needs=lambda subject: subject.has('aggregation') and not subject.mixes,
    warns=('rule_bypassed', 'tolerance_exceeded'),
    is_byzantine=True,
)
def attacker_training(setup: Setup) -> None:
    """Give the attacker its own learning rate and epochs, and the rule its f from the adversary."""
    attacker(setup)
    setup.options['aggregation'] = 'cge'
    setup.sections['adversary']['workers'] |= {'lr': 0.01, 'local_epochs': 1, 'assumed_count': 1}
