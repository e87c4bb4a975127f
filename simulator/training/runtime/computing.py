"""What nodes compute: gradients, local steps, and any function of vectors, in its time."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any, TypeAlias

import numpy as np

from simulator.catalogue.calls import defined_at, described_value
from simulator.errors import AlgorithmError, StalledError
from simulator.learning import Optimizer
from simulator.learning.arrays import Floats
from simulator.training.runtime.aggregation import first_vector
from simulator.training.runtime.graph import (
    Contribution,
    corrected,
    has_state,
    parameters_of,
    samples_of,
    stepping,
)
from simulator.training.runtime.inbox import Inbox, Message
from simulator.training.runtime.vectors import Vector, checked, cut, operand, refuse_work
from simulator.training.runtime.work import Agent, Work

__all__ = ['Computing']

# of local steps: optimizer, correction, and steps of the whole round; None for one gradient
Local: TypeAlias = tuple[Optimizer, Vector | None, int | None] | None

MOST = 10_000  # times that a worker may compute in one round, before it is told to end it
FEW = 3  # optimizers that a program may well use, before it is taken for one that makes them anew
IDLE = 50  # times that who rushes goes on at once, before it computes after all
LONGEST = 16  # rounds whose running means may wait for somebody to look


class Computing(Agent):
    """A node that computes; `Node` tells of its attributes."""

    __slots__ = (
        *('_model', 'byzantine', 'calls', 'computing', 'contributions', 'disk', 'done', 'excluded'),
        *('handed_out', 'heard', 'inbox', 'initial', 'keeps_model', 'life', 'members', 'memory'),
        *('last_group', 'number', 'outgoing', 'returns', 'role', 'stepped', 'trained', 'used'),
    )

    def __init__(self, runtime: Any, id_: int, device: int, number: int, role: str):
        super().__init__(runtime, id_, device)
        self.number, self.role = number, role
        self.byzantine = runtime.experiment.adversary.by_device.get(device)  # its party, if any
        keeps = role == runtime.programs.keeper
        self.returns = runtime.programs.returns if keeps else 'nothing'
        self.keeps_model = keeps and runtime.programs.scored
        self.initial: Vector = runtime.initial
        self._model: Any = runtime.initial
        self.disk: dict[Any, Any] = {}
        self.life, self.done = 0, 0.0
        self.members: tuple[int, ...] = ()
        self.last_group: Collection[int] = ()  # of its last collective, if that was not of all
        self.excluded: set[int] = set()
        self.inbox = Inbox(self)  # type: ignore[arg-type]
        self.memory: dict[Any, Any] = {}
        self.outgoing: dict[Any, Any] = {}  # what the stages of the channel remember
        self.forget()

    def forget(self) -> None:
        """Let go of what its programs were at."""
        self.contributions: list[Contribution] = []
        self.handed_out = False  # whether these have gone to somebody
        self.stepped = 0, 0  # a round, and how many local steps it has had
        self.used: list[Sequence[Contribution]] = []
        self.heard: list[Any] = []  # messages, alone or together, by a server, since its last round
        self.trained: dict[Optimizer, Vector] = {}  # from whose state of the optimizer it goes on
        self.calls: Any = 0, None  # a round, and its collectives by kind
        self.computing: Any = None  # what is still being computed, where it leaves in buckets
        self.at_main, self.unclaimed = False, ()
        self.inbox.clear()

    def hold(self, model: Any = None, memory: Any = None, outgoing: Any = None) -> None:
        """Hold this beside what is on its disk: by default nothing, as after a crash."""
        self._model, self.memory, self.outgoing = model, memory or {}, outgoing or {}

    @property
    def model(self) -> Any:
        """The model it keeps; None once it has crashed."""
        return self._model

    @model.setter
    def model(self, new: Any) -> None:
        if isinstance(new, np.ndarray):
            new = self.runtime.graph.constant(new.astype(np.float32), weight=1.0, common=False)
        if not isinstance(new, Vector):
            refuse_work(new)
            raise AlgorithmError(f'node.model is a vector, not {described_value(new)}')
        if len(new) != len(self.initial):
            raise AlgorithmError(
                f'node.model has {len(self.initial)} numbers; this one has {len(new)}'
            )
        if new.kind != 'model':
            raise AlgorithmError(
                f'node.model can not be a {new.kind}: add it to a model, or call node.apply'
            )
        self._model = new

    # what is learned

    def gradient(self, model: Vector) -> Work:
        """Return the gradient of one mini-batch at *model*."""
        return self._timed('gradient', model)

    def contribution(self, model: Vector) -> Work:
        """Return what the scenario's local steps ask for: a gradient, or the change they make."""
        runtime = self.runtime
        if runtime.pieces.alone or (runtime.settings.one_step and self.rushes):  # in one piece
            return self._timed('gradient', model)
        if runtime.settings.one_step:
            return runtime.pieces.contribution(self, model)  # type: ignore[no-any-return]
        local = runtime.experiment.optimizer, None, None
        return self._timed('contribution', model, self.steps, local)

    def train(
        self,
        model: Vector,
        steps: int | None = None,
        optimizer: Optimizer | None = None,
        correction: Vector | None = None,
        round_steps: int | None = None,
    ) -> Work:
        """Return the model after local steps, which begin at *model*.

        By default there are as many *steps* as the scenario says, of the scenario's optimizer; the
        state of an optimizer goes on from call to call. A *correction* is added to each gradient.

        Where these are only some of the steps of a round, *round_steps* says how many it has: the
        schedule of the learning rate goes on from call to call. By default each is a whole round.
        """
        self.runtime.heeded['local_steps', steps is None] = True
        steps = self.steps if steps is None else steps
        if not isinstance(steps, int | np.integer) or steps < 1:
            raise AlgorithmError(f'node.train(steps={steps!r}): takes a whole number from 1')
        chosen: Optimizer = _valid_optimizer(optimizer) or self.runtime.experiment.optimizer
        if correction is not None:
            operand(self.initial, checked('train(correction=...)', correction))
            chosen = corrected(chosen)
        return self._timed('train', model, steps, (chosen, correction, round_steps))

    @property
    def steps(self) -> int:
        """How many local steps the scenario asks for in this round."""
        return self.runtime.settings.steps(self.round)  # type: ignore[no-any-return]

    @property
    def rushes(self) -> bool:
        """Whether it is Byzantine, and waits for nothing and nobody now."""
        return bool(self.byzantine and self.runtime.byzantine.timing(self).rushes)

    def _timed(self, name: str, model: Vector, steps: int = 1, local: Local = None) -> Work:
        """Return the work of computing what `asked` returns."""
        if not isinstance(model, Vector) or not model.is_model():
            raise AlgorithmError(f'node.{name} begins at a model, not at {model!r}')
        if self.role != 'worker':
            raise AlgorithmError(f'node.{name}: servers hold no data; let workers compute')
        # with nothing computed, unless it has nothing else to wait for
        if self.byzantine and self.rushes and self.at_once < IDLE:
            stand_in = self.runtime.byzantine.stand_in(self, name, model)
            return self.claimed(self.busy(0.0, name, 'compute', stand_in))
        found = self.asked(name, model, steps, local)
        work, experiment = Work(name, found), self.runtime.experiment
        cluster, flops = experiment.cluster, experiment.gradient_flops[self.number]
        seconds = cluster.seconds(self.device, flops, steps)
        cluster.work(self.device, seconds, 'gradient', 'compute', self.round, work)
        self.unclaimed += (work,)
        return work

    def asked(self, name: str, model: Vector, steps: int = 1, local: Local = None) -> Vector:
        """Return a gradient, a model or a change, as *name* says; who asks sees to the time."""
        found: Vector
        runtime = self.runtime
        if self.byzantine:
            misled = bool(runtime.byzantine.attacks(self, 'data'))
            runtime.experiment.learning.mislead(self.number, on=misled)
        if local is None:
            found, last = runtime.graph.local_steps(self.number, model)
        else:
            (optimizer, correction, round_steps), (round_, done) = local, self.stepped
            first = done if round_steps and round_ == self.round else 0
            self.stepped = self.round, first + steps
            taken = range(first, first + steps)
            factors = runtime.experiment.rate_factors(self.round, taken, round_steps or steps)
            how = optimizer, self.trained.get(optimizer), factors, correction
            found, last = runtime.graph.local_steps(self.number, model, steps, *how)
            if has_state(optimizer):
                self._remember(self.trained, optimizer, last)
        if self.handed_out:
            self.contributions, self.handed_out = [], False
        elif len(self.contributions) == MOST:
            told = f'{self} has computed {MOST:,} times and sent nothing'
            if not self.keeps_model:  # somebody else stands still
                raise StalledError(f'{told}; {runtime.experiment.cluster.diagnosis()}')
            raise AlgorithmError(f'{told}: end rounds, or train with steps=... for many at once')
        self.contributions += last.contributions
        if local is not None:
            if name != 'train' or runtime.settings.worker_momentum:
                found = found - model
            found.contributions = self.contributions  # also what it went on from
        if runtime.settings.worker_momentum:
            found = self._smoothed(name, found)
        return model + found if name == 'train' and found.kind != 'model' else found

    def _smoothed(self, name: str, vector: Vector) -> Vector:
        """Return the running mean m <- b m + (1 - b) v of what a node computes."""
        graph, last = self.runtime.graph, self.outgoing.get(('momentum', name))
        if last is not None and not self.round % LONGEST:
            graph.settle((last,))  # nobody looks at what comes too late, but it counts
        operands = (vector,) if last is None else (vector, last)
        smooth = partial(_running_mean, self.runtime.settings.worker_momentum)
        mean: Vector = graph.derive(smooth, *operands, like=vector)
        self.outgoing['momentum', name] = mean
        return mean

    def apply(
        self, vector: Vector, optimizer: Optimizer | None = None, factor: float = 1.0
    ) -> None:
        """Move the node's model.

        A gradient is applied by the scenario's optimizer, at its rate. A change is added as it is,
        or handed to the outer optimizer, which takes minus the change for its gradient. A part of
        a vector moves that part of the model, and has a state of the optimizer of its own. Another
        *optimizer* takes the place of the scenario's; *factor* multiplies the learning rate.
        """
        runtime, model, part = self.runtime, self._model, None
        experiment, graph = runtime.experiment, runtime.graph
        runtime.heeded['server_optimizer', optimizer is None] = True
        optimizer = runtime.outer if optimizer is None else _valid_optimizer(optimizer)
        if checked('apply', vector).is_gradient:
            optimizer = optimizer or experiment.optimizer
            factor *= experiment.rate_factor(self.done)
        elif vector.kind == 'model':
            raise AlgorithmError(
                'node.apply takes a gradient or a change; set node.model to a model'
            )
        held = model
        if vector.length != model.length:
            first = vector.start - model.start
            part = slice(first, first + vector.length)
            held = model[part]
            operand(held, vector)  # which refuses what is longer
        if optimizer is None:
            found = held + (vector if factor == 1.0 else vector * factor)
        else:
            key: Any = optimizer if part is None else (optimizer, part.start, part.stop)
            step, remembers = stepping(optimizer, factor)
            vector = vector if vector.is_gradient else -vector
            if remembers and (before := self.memory.get(key)) is not None:
                found = graph.derive(step, held, vector, before, like=held)
            else:
                found = graph.derive(step, held, vector, like=held)
            found.contributions = None  # a model is made of all that has ever been computed
            if remembers:
                self._remember(self.memory, key, found)
                found = graph.derive(parameters_of, found, like=found)
        self._model = found if part is None else model.put(part, found)

    def _remember(self, known: Any, key: Any, last: Vector) -> None:
        """Keep the state of an optimizer; note if a program makes optimizers again and again."""
        if key not in known and not self.runtime.renews:
            self.runtime.renews = sum(isinstance(each, Optimizer) for each in known) >= FEW
        known[key] = last

    @property
    def batch(self) -> int:
        """How many samples a mini-batch of this worker has."""
        return self.runtime.experiment.learning.batch(self.number)  # type: ignore[no-any-return]

    def samples(self, count: int, of: int | Message | None = None) -> Any:
        """Draw training samples (count,): a worker's, those behind a message, or common ones."""
        learning = self.runtime.experiment.learning
        if of is None:
            return self.rng('samples').choice(learning.samples_per_epoch, count)
        source = of if isinstance(of, int) else of.source
        held = learning.shards[self.runtime.nodes[source].number]
        if not isinstance(of, int) and of.contributions:
            held = np.concatenate([each.batches.reshape(-1) for each in of.contributions])
            held = learning.assigned(held)
        return self.rng('samples').choice(held, count)

    def loss(self, model: Vector | Sequence[Vector], samples: Any) -> Work:
        """Return the loss of a model on some training samples, or an array with that of several."""
        if np.ndim(samples) != 1:
            raise AlgorithmError('node.loss takes samples, such as node.samples(16) draws')
        learning = self.runtime.experiment.learning
        train = learning.data.train
        models = [model] if isinstance(model, Vector) else model
        some = type(train)(train.inputs[samples], train.targets[samples])
        self.runtime.graph.settle(models)
        losses = learning.evaluate_on(some, np.stack([each.value for each in models])).loss
        found = float(losses[0]) if isinstance(model, Vector) else losses
        return self._passed('evaluate', losses.size * len(samples), found)

    def recompute(self, message: Message) -> Work:
        """Return the honest vector that the sender of a message should have sent, as it was."""
        samples = samples_of(message.contributions)
        truth = message.remarks.get('truth') or getattr(message, first_vector(message))
        return self._passed('recompute', 3 * samples, truth)

    def _passed(self, name: str, samples: int, result: Any) -> Work:
        """Return the work of so many forward passes, which has that result."""
        experiment = self.runtime.experiment
        flops = samples * experiment.learning.model.forward_flops * experiment.scale.flops
        flops /= experiment.scale.parameters  # `busy` is told of operations on vectors
        return self.claimed(self.busy(flops, name, 'compute', result))

    def compute(
        self,
        function: Callable[..., Any],
        *vectors: Vector,
        flops: float = 0.0,
        bytes: float | None = None,  # noqa: A002 - the word of the page
        kind: str | None = None,
    ) -> Work:
        """Return what a pure function makes of the values of *vectors*.

        It takes arrays and returns one as long as the first of them, and is called when that is
        due. The device is busy for as long as so many *flops* take. Where the result has a shorter
        encoding than its numbers, *bytes* says what it weighs on the wire. It is of the *kind* of
        the first vector, or that it is given: a 'model', a 'change' or a 'gradient'.
        """
        if kind not in (None, 'model', 'change', 'gradient'):
            raise AlgorithmError(
                f"node.compute(kind={kind!r}): takes 'model', 'change' or 'gradient'"
            )
        first, *others = vectors or (None,)
        pure, derive = bytes is None, self.runtime.graph.derive
        found = derive(_called, checked('compute', first), *others, function, like=first, pure=pure)
        if kind is not None and kind != found.kind:
            found.weight, found.is_gradient = float(kind == 'model'), kind == 'gradient'
        found.bytes = bytes
        name = getattr(function, '__name__', 'compute')
        return self.claimed(self.busy(flops, name, 'compute', found))

    def busy(
        self, flops: float, name: str, activity: str = 'aggregate', result: Any = None
    ) -> Work:
        """Keep the device busy for as long as so many operations on vectors take."""
        work, experiment = Work(name, result), self.runtime.experiment
        if not flops and activity == 'compute':
            work.callbacks = None
            return work
        cluster = experiment.cluster
        seconds = flops * experiment.scale.parameters / cluster.speeds[self.device]
        cluster.work(self.device, seconds, name, activity, self.round, work)
        return work

    def parts(self, count: int) -> list[slice]:
        """Return the slices of so many parts of the model, as even as can be."""
        return cut(self.runtime.experiment.parameters, count)


def _valid_optimizer(optimizer: Any) -> Optimizer | None:
    """Return the optimizer that a program hands in, if it does; refuse anything else."""
    if optimizer is None or isinstance(optimizer, Optimizer):
        return optimizer
    raise AlgorithmError(
        'an optimizer is what simulator.plugin.nesterov(rate=0.7) returns, for instance, not '
        f'{described_value(optimizer)}'
    )


def _called(*operands: Any) -> Any:
    """Return what an author's function, the last operand, makes of the others."""
    *values, function = operands
    found = function(*values)
    if np.shape(found) not in {(), np.shape(values[0])}:
        raise AlgorithmError(
            f'node.compute: the function returned {described_value(found)}; it must return an '
            f'array of shape {np.shape(values[0])}, as long as the first vector',
            defined_at(function).removesuffix(': '),
        )
    return found


def _running_mean(keep: float, vector: Floats, before: Floats | None = None) -> Floats:
    mean = vector * (1 - keep)
    if before is not None:
        mean += before * keep
    return mean
