"""Lazy vectors: arithmetic is recorded, and evaluated in batches when a value is needed.

Simulated time does not depend on values, so evaluation can wait until a value is read. Then only
its dependencies are evaluated, and the gradients of equal depth in the graph form one batch.
A vector that nothing refers to is never evaluated.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from hashlib import sha256
from math import isfinite
from typing import Any, Protocol
from weakref import ref

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.device_arrays import (
    DeviceArray,
    DeviceMemory,
    accepts_device_arrays,
    takes_device_arrays,
    to_host,
)
from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning import freeze_array
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.gradients.requests import GradientRequest
from bosphorus.simulator.learning.sums import sum_in_order
from bosphorus.simulator.signatures.calls import described_value
from bosphorus.simulator.training.basics.footprint.scale import Scale
from bosphorus.simulator.training.basics.journal.byproducts import Byproduct
from bosphorus.simulator.training.basics.journal.journal import Journal
from bosphorus.simulator.training.basics.journal.marks import pure
from bosphorus.simulator.training.basics.journal.values import UNTRACKED
from bosphorus.simulator.training.basics.run_info import ELEMENT
from bosphorus.simulator.training.basics.work import Work
from bosphorus.simulator.training.lazy.array_misuse import NotAnArray
from bosphorus.simulator.training.lazy.misuse import Misuse
from bosphorus.simulator.training.lazy.origins import PUBLIC, Origin
from bosphorus.simulator.training.lazy.running_statistics import (
    Effect,
    Statistics,
    after_same_batch,
    combine_statistics,
    merge_layers,
    newer,
    pool_layers,
    pool_statistics,
    subtract_models,
    subtract_statistics,
    superseding,
    track_gradient,
    update_statistics,
)

# The statuses of a vector. From `OPEN` on, `Graph.settle` has yet to schedule it.
SCHEDULED = -1  # part of an evaluation that is in progress
DONE = 0  # evaluated
OPEN = 1  # not evaluated yet
UNBOUND = 2  # a placeholder, such as a vector whose value the adversary has not decided yet
FUSED = 3  # evaluated within a linear combination, without keeping its own value

NOT_A_SLICE = -1  # the `start` of data. That of a fragment is lower; see `Layout.start`.

MIN_DECAYED_WEIGHT = 0.5  # a smaller factor is more likely a mixing weight than weight decay

_ARRAYS = np.ndarray, DeviceArray
_sample_count = operator.attrgetter('batches.size')


@dataclass(eq=False, slots=True)
class Contribution(GradientRequest):
    """Metadata for one gradient computation or local training call on a worker."""

    worker: int
    computed: PendingResult | None = None  # None once the loss is known
    loss: float = 0.0
    counted: bool = False
    measured: Byproduct | None = None  # `Result.statistics` and `Result.remains`
    is_skipped: bool = False  # whether a PyTorch step has skipped all its batches
    is_personal: bool = False  # whether it trained a client's personal model
    extra_work: tuple[int, int] = (0, 0)  # an attacker's steps and samples minus the honest ones
    is_used: bool = True  # False until a program sends its result, or computes with it
    on_use: Callable[[Contribution], None] | None = None  # set if its round ended before that
    is_unshared: bool = False  # whether it was counted before any node had aggregated it
    tokens: int = 0  # in its batches, for next-token prediction
    task: Any = None  # the `TaskRecord` for which a client computed it


class OwnWork(list[Contribution]):
    """What a peer has sent. It counts as training, but does not show that others have used it."""


class PendingResult:
    """A contribution's weak reference to its unevaluated result, which it can create again.

    The result refers to the contribution. A strong reference back would form a cycle, in which
    dropped training would keep its model. But the loss may be needed after a program has dropped
    the result.

    Parameters
    ----------
    vector : Vector
        The training, whose last operand is the contribution, or a function of *source*.
    source : PendingResult, optional
        The first operand of *vector*, if that is the training.
    """

    __slots__ = ('__weakref__', '_definition', '_reference', '_source')

    def __init__(self, vector: Vector, source: PendingResult | None = None):
        operands = vector.operands[:-1] if source is None else vector.operands[1:]
        self._definition = vector.graph, vector.number, vector.function, operands, vector.length
        self._reference = ref(vector)
        self._source = source

    def vector(self, contribution: Contribution) -> Vector:
        """Return the result of *contribution*, in order to evaluate it."""
        if (vector := self._reference()) is None:
            # It keeps its number, so the order of evaluation does not depend on what was freed.
            vector = Vector(*self._definition)
            if self._source is None:
                vector.operands += (contribution,)
            else:
                vector.operands = self._source.vector(contribution), *vector.operands
            self._reference = ref(vector)
        return vector


def pending_results(contributions: Iterable[Contribution]) -> Iterator[Vector]:
    """Yield the vectors that must be evaluated before the losses of *contributions* are known."""
    for contribution in contributions:
        if contribution.computed is not None:
            yield contribution.computed.vector(contribution)


def placed(vector: Vector, arguments: list[Any]) -> list[Any]:
    """Return the *arguments* where a vector's function computes. See `device_arrays`."""
    whole = (vector.length,)
    is_on_host = any(type(item) is np.ndarray and item.shape == whole for item in arguments)
    if accepts_device_arrays(vector.function) and not (is_on_host and vector.length):
        return arguments
    return [*map(to_host, arguments)]


def value_in_place(vector: Vector) -> Floats:
    """Return the `value` of an evaluated vector, but leave a `DeviceArray` on its device."""
    if vector.serial != UNTRACKED:
        vector.graph.journal.read(vector)  # type: ignore[union-attr]
    return vector.result  # type: ignore[no-any-return]


def samples_of(contributions: Sequence[Contribution]) -> int:
    """Return the total number of training samples in *contributions*."""
    return sum(map(_sample_count, contributions))


@dataclass(frozen=True, eq=False)
class Layout:
    """The origin of a vector that is not a slice of the model.

    Attributes
    ----------
    shape : tuple of int, optional
        For data: the shape of the tensor that a function has returned.
    indices : array of int, optional
        For a *fragment*, which a mask has selected: the position of each entry in the model.
    """

    shape: tuple[int, ...] | None = None
    indices: Any = None

    @cached_property
    def start(self) -> int:
        """The `Vector.start`. For a fragment, it is a hash of the positions.

        Compressors, attacks and rules keep their state by the start and the length of a vector.
        """
        if self.shape:
            return NOT_A_SLICE
        digest = sha256(np.ascontiguousarray(self.indices, np.int64).data).digest()
        return NOT_A_SLICE - 1 - int.from_bytes(digest[:7])

    def select(self, part: Any, length: int) -> Layout:
        """Return the layout of the *length* entries that a slice or an index array selects."""
        return Layout((length,)) if self.shape else Layout(indices=self.indices[part])

    def matches(self, other: Layout | None) -> bool:
        """Return whether the entries of two vectors have the same meaning."""
        return other is not None and (self.shape, self.start) == (other.shape, other.start)


class LazyGraph(Protocol):
    """The subset of the `Graph` interface that `Vector` uses."""

    journal: Journal | None
    memory: DeviceMemory | None
    may_discard: bool
    has_fragments: bool
    misuse: Misuse
    dimension: int  # of the whole model
    statistics_places: list[tuple[slice, slice]]
    layer_ends: set[int]
    aggregated_starts: set[int]
    lasting: list[Vector]

    def derive(
        self,
        function: Callable[..., Any],
        *operands: Any,
        like: Vector | None = None,
        length: int | None = None,
        pure: bool = True,
    ) -> Vector:
        """Return ``function(*operands)`` as a lazy vector."""

    def later(self, make: Callable[[], Vector], like: Vector) -> Vector:
        """Return a placeholder that is resolved by calling *make* when it is first used."""

    def bind(self, operands: Iterable[Any]) -> None:
        """Resolve the placeholders among *operands*."""

    def settle(self, wanted: Iterable[Vector]) -> None:
        """Evaluate the given lazy vectors."""


@dataclass(eq=False, repr=False, slots=True, weakref_slot=True)
class Vector(NotAnArray):
    """An immutable vector of shape (d,) that is evaluated when its value is needed.

    It supports ``+ - * /`` with vectors, numbers and arrays, unary minus, ``sum``,
    ``vector[part]`` and ``vector.put(part, new)``, where *part* is a slice or a Boolean array.

    A vector is a *model*, a *change* (the difference of two models) or a *gradient*. Arithmetic
    tracks this: a model has weight 1 and the others weight 0, so a model plus a change is a model,
    and so is half the sum of two models. The tensors that `Node.call` returns are *data*.
    """

    graph: LazyGraph
    number: int  # creation order
    function: Any  # computes the result from the operands; None after evaluation
    operands: tuple[Any, ...]
    length: int
    weight: float = 0.0  # number of models summed in it
    is_gradient: bool = False
    common: bool = False  # whether all replicas hold it, so that derived vectors can be shared
    start: int = 0  # offset in the model, for a slice; otherwise `Layout.start`
    # computations that produced a gradient or model update
    contributions: Sequence[Contribution] | None = None
    statistics: Statistics | None = None  # if the model has running statistics
    whole: tuple[Vector, slice] | None = None  # for a slice: its source and position
    bytes: float | None = None  # size on the wire, if the program encoded it
    status: int = OPEN
    result: Any = None
    derived: dict[Any, Any] | None = None  # weak cache of the vectors derived from it
    serial: int = UNTRACKED  # its number in the run's journal, if a replay can skip it
    steps: float = 0.0  # the total weight of the gradients in it; see `StepSize`
    marker: Any = None  # for a result of `compressed` or `exact`; see `messaging.markers`
    origin: Origin | None = None  # the messages from which a receiver can compute it, if any
    layout: Layout | None = None  # for data, or for the entries that a mask has selected
    unused: Sequence[Contribution] = ()  # for the result of a computation; see `mark_used`
    entry_weights: Floats | None = None  # for a model times an array: the `weight` of each entry

    @property
    def value(self) -> Floats:
        """The values as a read-only array of shape (d,), evaluated on first access."""
        if self.unused:
            self.mark_used()
        if self.status:
            self.graph.settle((self,))
        if self.serial != UNTRACKED:
            self.graph.journal.read(self)  # type: ignore[union-attr]
        result: Floats = self.result
        return np.asarray(result) if type(self.result) is DeviceArray else result

    @property
    def kind(self) -> str:
        """The kind: ``'model'``, ``'change'`` (a model update), ``'gradient'`` or ``'data'``."""
        if self.layout is not None and self.layout.shape:
            return 'data'
        return 'model' if self.is_model() else 'gradient' if self.is_gradient else 'change'

    def mark_used(self) -> None:
        """Record that a program has sent, read, assigned or computed with this vector.

        The samples of a gradient or of local steps count only after this call on their result.
        """
        for contribution in self.unused:
            contribution.is_used = True
            if contribution.on_use is not None:
                contribution.on_use(contribution)
        self.unused = ()

    def combine_statistics(
        self, function: Callable[..., Floats], vectors: Sequence[Vector]
    ) -> None:
        """Set this vector's batch-norm statistics to *function* of those of *vectors*, if any."""
        statistics = [vector.statistics for vector in vectors if vector.statistics]
        self.statistics = combine_statistics(function, statistics) if statistics else None

    def is_model(self) -> bool:
        """Return whether the vector is a model, as opposed to a gradient or model update."""
        return not self.is_gradient and (self.weight > 1e-6 or self.weight < -1e-6)

    @property
    def has_statistics(self) -> bool:
        """Whether the vector carries running statistics, such as those of batch normalization."""
        return self.statistics is not None

    def blended(self) -> Vector:
        """Return this update, marked so that its factors also scale its batch-norm statistics.

        Use it for mixing weights. Other factors count as learning rates, which leave them alone.
        """
        if (statistics := self.statistics) is None:
            return self
        unrelated = np.full_like(statistics.seen, np.nan)
        return _carrying(self, replace(statistics, seen=unrelated, effect=Effect.BLEND))

    def with_statistics(self, source: Vector | None) -> Vector:
        """Return this vector with the running statistics of *source* attached.

        If *source* is None, the result has no running statistics.
        """
        statistics = None if source is None else check_vector('with_statistics', source).statistics
        if statistics and self.is_model():
            statistics = replace(statistics, effect=Effect.BLEND)
        return _carrying(self, statistics)

    def take_arguments(self) -> list[Any]:
        """Return the operands' values, and drop the references to the operands to free memory."""
        values = []
        for item in self.operands:  # a comprehension takes twice as long for so few items
            values.append(item.result if type(item) is Vector else item)  # noqa: PERF401
        self.operands = ()
        return values if self.graph.memory is None else placed(self, values)

    def compute(self) -> None:
        """Evaluate the vector from its operands, which must already be evaluated."""
        result = self.function(*self.take_arguments())
        self.result = freeze_array(result) if type(result) in _ARRAYS else result
        self.function = None
        self.status = DONE

    def put(self, part: slice | NDArray[np.bool_], new: Any) -> Vector:
        """Return a copy of the vector in which a slice or a Boolean mask is replaced by *new*.

        A part of another model brings the batch-norm statistics of the layers that it holds.
        """
        place: Any
        if isinstance(part, slice) and part.step not in (None, 1):
            place = np.arange(self.length)[part]
            length = len(place)
            has_first = 0 in place
        elif isinstance(part, slice):
            length = len(range(*part.indices(self.length)))
            place = part.start, part.stop
            has_first = not part.start
        else:
            place = self._indices_of(part)
            length = len(place)
            has_first = 0 in place[:1]
        reject_work(new)
        if isinstance(new, Vector) or np.ndim(new):
            if len(new) != length:
                raise AlgorithmError(f'vector.put: Expected {length} values, found {len(new)}.')
            if not isinstance(new, Vector):
                new = np.array(new)  # the caller may modify its array before evaluation
        result = self.graph.derive(_put, self, place, new, like=self)
        if isinstance(new, Vector) and has_first:
            result.steps = new.steps
        if self.statistics and isinstance(new, Vector) and new.statistics:
            if new.is_model() and self.is_model() and not self.layout:
                is_replaced = np.zeros(max(self.graph.dimension, self.start + self.length), bool)
                is_replaced[self.start : self.start + self.length][part] = True
                result.statistics = merge_layers(self.statistics, new.statistics, is_replaced)
            else:
                result.statistics = newer(new.statistics, self.statistics)
        if result.statistics and length == self.length and self._is_container():
            count = len(result.statistics.estimate)
            result.statistics = replace(result.statistics, sent_count=count)
        return result

    def _is_container(self) -> bool:
        """Return whether this is a ``vector[:k]`` that is not made of whole layers.

        Filled with a sketch or a selection, it stands for the whole vector and all its statistics.
        """
        return self.start == 0 and self.length not in self.graph.layer_ends

    def __add__(self, other: Any) -> Vector:
        if type(other) is not Vector:
            return _binary_operation(operator.add, self, other)
        if other.function is operator.sub and other.status == OPEN:
            end, start = other.operands
            if start is self:  # x + (y - x) is exactly y
                other.mark_used()
                return end  # type: ignore[no-any-return]
        return sum_vectors((self, other))

    __radd__ = __add__

    def __sub__(self, other: Any) -> Vector:
        if type(other) is not Vector:
            return _binary_operation(operator.sub, self, other)
        return sum_vectors((self, other), operator.sub)

    def __rsub__(self, other: Any) -> Vector:
        return _binary_operation(operator.add, -self, other)

    def __neg__(self) -> Vector:
        return self * -1.0

    def __mul__(self, other: Any) -> Vector:
        return _binary_operation(operator.mul, self, other)

    __rmul__ = __mul__

    def __truediv__(self, other: Any) -> Vector:
        return _binary_operation(operator.truediv, self, other)

    def _indices_of(self, mask: Any) -> NDArray[np.intp]:
        is_array = isinstance(mask, np.ndarray)
        if is_array and mask.dtype == bool and mask.shape == (self.length,):
            return np.flatnonzero(mask)
        found = f'an array of shape {mask.shape} and type {mask.dtype}' if is_array else repr(mask)
        raise AlgorithmError(
            f'A vector can only be indexed with a Boolean array of shape ({self.length},) or with '
            f'a slice, found {found:.80}. Use `vector.value` to read single elements.'
        )

    def _masked(self, mask: Any) -> Vector:
        indices = self._indices_of(mask)
        length = len(indices)
        masked = self.graph.derive(operator.getitem, self, indices, like=self, length=length)
        masked.bytes = self._bytes_of_part(length)
        masked.statistics = self.statistics and _statistics_of_part(self.statistics)
        if self.layout is None:
            return laid_out(masked, Layout(indices=self.start + indices))
        return laid_out(masked, self.layout.select(indices, length))

    def __getitem__(self, part: slice | NDArray[np.bool_]) -> Vector:
        if type(part) is not slice:
            return self._masked(part)
        if part.stop == self.length and not part.start and part.step is None:
            return self
        start, stop, step = part.indices(self.length)
        if step != 1:
            raise AlgorithmError(
                f'Vectors do not support strided slices, found {part}. Slice `vector.value` '
                'instead.'
            )
        if stop - start == self.length:
            return self
        bounds = slice(start, stop)
        length = max(0, stop - start)
        sliced = self.graph.derive(
            operator.getitem, self, bounds, like=self, length=length, pure=False
        )
        sliced.common = self.common
        sliced.bytes = self._bytes_of_part(length)
        sliced.statistics = self.statistics and _statistics_of_part(self.statistics)
        if self.layout is not None:
            return laid_out(sliced, self.layout.select(bounds, length))
        sliced.start = self.start + start
        sliced.whole = (self, bounds)
        return sliced

    def _bytes_of_part(self, length: int) -> float | None:
        return self.bytes and self.bytes * length / self.length

    def __len__(self) -> int:
        return self.length

    def __deepcopy__(self, _: Any) -> Vector:
        return self

    def __bool__(self) -> bool:
        return True

    def __iter__(self) -> Any:
        raise AlgorithmError('A vector is not iterable. Use `vector.value` to access its elements.')

    def __repr__(self) -> str:
        return f'<{self.kind} of {self.length} numbers in .value>'


def laid_out(vector: Vector, layout: Layout) -> Vector:
    """Give a new vector its *layout*, and return it."""
    vector.layout = layout
    vector.start = layout.start
    vector.graph.has_fragments |= not layout.shape
    return vector


def matching_part(model: Vector | None, vector: Vector) -> Vector | None:
    """Return the entries of *model* at the positions of a slice or a fragment.

    Returns None if there is no model, or if the model lacks one of these positions.
    """
    if model is None or vector.start == NOT_A_SLICE:
        return None
    if (layout := vector.layout) is None:
        offset = vector.start - model.start
        is_within = 0 <= offset <= model.length - vector.length
        return model[offset : offset + vector.length] if is_within else None
    indices = layout.indices - model.start
    if not ((indices >= 0) & (indices < model.length)).all():
        return None
    part = model.graph.derive(operator.getitem, model, indices, like=model, length=vector.length)
    return laid_out(part, layout)


def _statistics_of_part(statistics: Statistics) -> Statistics:
    return statistics if statistics.sent_count is None else replace(statistics, sent_count=None)


def _carrying(vector: Vector, statistics: Statistics | None) -> Vector:
    if statistics is vector.statistics:
        return vector
    result = vector.graph.derive(unchanged, vector, like=vector, pure=False)
    result.statistics = statistics
    result.bytes = vector.bytes
    return result


def count_statistics(vector: Vector) -> float:
    """Return the number of running statistics in the layers of a part of the model.

    A layer that the part holds only partly counts in proportion.
    """
    if vector.statistics is None or vector.kind == 'data':
        return 0.0
    if vector.statistics.sent_count is not None:
        return vector.statistics.sent_count
    count = 0.0
    for place, layer in vector.graph.statistics_places:
        if vector.layout is None:
            held = min(layer.stop, vector.start + vector.length) - max(layer.start, vector.start)
        else:
            indices = vector.layout.indices
            held = np.count_nonzero((layer.start <= indices) & (indices < layer.stop))
        if held > 0:
            count += (place.stop - place.start) * held / (layer.stop - layer.start)
    return count


def extra_statistics_bytes(vector: Vector, scale: Scale) -> float:
    """Return the bytes of a part's own statistics, minus those that *scale* spreads evenly."""
    is_part = vector.length < vector.graph.dimension and vector.graph.statistics_places
    if not (scale.statistics and vector.statistics and is_part):
        return 0.0
    return ELEMENT * count_statistics(vector) - scale.statistics_bytes(vector.length)


def check_vector(method: str, argument: Any, *, owner: str = 'node.') -> Vector:
    """Check that an argument of ``<owner><method>`` is a `Vector`, and return it."""
    if not isinstance(argument, Vector):
        reject_work(argument)
        raise AlgorithmError(
            f'{owner}{method}: Expected a Vector, such as the result of `node.gradient`, found '
            f'{described_value(argument)}.'
        )
    return argument


def check_model(method: str, model: Any, length: int | None = None) -> None:
    """Check that an argument of ``node.<method>`` is a model, of this *length* if that is given."""
    is_model = isinstance(model, Vector) and model.is_model() and model.layout is None
    if not is_model or length not in (None, model.length):
        raise AlgorithmError(f'node.{method}: Expected a model, found {model!r}.')


def check_slice(method: str, vector: Any, remedy: str) -> Vector:
    """Check that an argument of ``node.<method>`` is a vector without a `Layout`, and return it."""
    if type(vector) is not Vector:
        check_vector(method, vector)
    if (layout := vector.layout) is not None:
        found = 'data from `node.call`' if layout.shape else 'a masked vector'
        raise AlgorithmError(
            f'node.{method}: Expected a vector with the parameters of the model or of a slice, '
            f'found {found}. {remedy}'
        )
    return vector  # type: ignore[no-any-return]


def check_comparable(method: str, name: str, vectors: Sequence[Any]) -> None:
    """Check that the values called *name* are vectors whose entries have the same meaning."""
    for vector in vectors:
        if type(vector) is not Vector:
            raise AlgorithmError(
                f'node.{method}: Expected a vector as `{name}`, found {described_value(vector)}. '
                'To combine several vectors per message, pass a dictionary to `node.aggregate`.'
            )
        layout = vectors[0].layout
        if vector.layout is not layout and not (layout and layout.matches(vector.layout)):
            raise AlgorithmError(
                f'node.{method}: The vectors called `{name}` have different shapes or masks. Send '
                'a dictionary with one key per shape or mask.'
            )


def reject_work(argument: Any) -> None:
    """Raise an error if *argument* is an operation that the program forgot to yield."""
    if isinstance(argument, Work):
        argument.reject_use()


def cut(length: int, parts: int) -> list[slice]:
    """Split ``range(length)`` into *parts* slices whose lengths differ by at most 1."""
    size, remainder = divmod(length, parts)
    ends = [k * size + min(k, remainder) for k in range(parts + 1)]
    return [slice(ends[k], ends[k + 1]) for k in range(parts)]


def wire_size(vector: Vector, scale: Scale) -> float:
    """Return the size in bytes of a vector that bypasses the scenario's compression."""
    if vector.bytes is None:
        return vector.length * (ELEMENT * scale.bytes)
    return vector.bytes * scale.parameters + scale.statistics_bytes(vector.length)


def joined(parts: Sequence[Vector]) -> Vector:
    """Concatenate vectors."""
    if len(parts) == 1:
        return parts[0]
    length = sum(map(len, parts))
    result = parts[0].graph.derive(_concatenate, *parts, length=length, like=parts[0])
    if result.statistics:
        result.statistics = replace(result.statistics, sent_count=sum(map(count_statistics, parts)))
    if all(part.bytes is not None for part in parts):
        result.bytes = sum(part.bytes or 0.0 for part in parts)
    if parts[0].layout is not None:
        indices: list[Any] = [part.layout.indices if part.layout else None for part in parts]
        is_data = any(item is None for item in indices)
        laid_out(result, Layout((length,)) if is_data else Layout(indices=np.concatenate(indices)))
    return result


@takes_device_arrays
@pure
def unchanged(result: Any, *_: Any) -> Any:
    """Return the first operand. The graph evaluates the others with it."""
    return result


@takes_device_arrays
@pure
def mean(*vectors: Floats) -> Floats:
    """Return the element-wise mean of arrays."""
    if type(vectors[0]) is DeviceArray:
        return sum_in_order(vectors) / len(vectors)
    return np.asarray(np.mean(vectors, axis=0), np.float32)


def fill_missing(vectors: Sequence[Floats | None]) -> list[Floats]:
    """Return the arrays, with zeros in place of None."""
    template = next(vector for vector in vectors if vector is not None)
    return [np.zeros_like(template) if vector is None else vector for vector in vectors]


def stack_arrays(vectors: Sequence[Floats | None]) -> Floats:
    """Stack arrays as rows, with zeros in place of None."""
    return np.stack(fill_missing(vectors))


@takes_device_arrays
@pure
def _put(vector: Floats, place: tuple[int, int] | NDArray[np.intp], new: Floats | float) -> Floats:
    result = vector.copy()
    result[slice(*place) if isinstance(place, tuple) else place] = new
    return result


@takes_device_arrays
@pure
def _concatenate(*parts: Floats) -> Floats:
    return np.concatenate(parts)


def operand(vector: Vector, other: Any) -> Any:
    """Validate the second operand of an arithmetic operation and return it.

    Scalars become Python floats, which preserve float32. Arrays are copied, because the caller
    may modify them before the operation is evaluated.
    """
    if type(other) is Vector and other.length == vector.length:
        return other
    size = other.length if isinstance(other, Vector) else getattr(other, 'shape', ())
    if size not in ((), vector.length, (vector.length,)):
        other_size = f'an array of shape {size}' if isinstance(size, tuple) else size
        raise AlgorithmError(
            f'The operands must have the same length, found {vector.length} and {other_size}.'
        )
    if isinstance(other, int | float | np.number | np.ndarray):
        return np.array(other, np.float32) if size else float(other)
    reject_work(other)
    raise TypeError(f'Expected a vector, a number or an array, found {type(other).__name__}.')


def _binary_operation(function: Callable[..., Any], left: Vector, right: Any) -> Vector:
    """Return the lazy result of any arithmetic operation that `sum_vectors` does not cover.

    The operation is also applied to the vector's weight, which tracks whether it is a model.
    """
    is_additive = function in (operator.add, operator.sub)
    right = operand(left, right)
    if is_additive and type(right) is float and right == 0.0:  # as in a momentum's first step
        return _carrying(left, left.statistics.as_step()) if left.statistics else left
    result = left.graph.derive(function, left, right, like=left)
    # A NaN factor, such as a diverged norm, must not reach `weight`, which decides the kind.
    if not is_additive and type(right) is float and isfinite(right):
        result.weight = function(left.weight, right) if right else 0.0
        result.steps = function(left.steps, right) if right else 0.0
        if right:
            result.bytes = left.bytes  # a factor does not change the encoding
        else:
            result.origin = PUBLIC
        if left.statistics:
            result.statistics = left.statistics.scaled(function(1.0, right) if right else 0.0)
    else:
        if not is_additive:
            result.steps = np.nan  # each entry has its own factor
        if not left.is_model():
            result.statistics = latest_statistics((left, right))
    is_per_entry = type(right) is np.ndarray or left.entry_weights is not None
    if is_per_entry and not is_additive and type(right) is not Vector and left.is_model():
        with np.errstate(all='ignore'):
            _set_entry_weights(result, function(_entry_weights(left), right))
    return result


def _entry_weights(vector: Vector) -> Floats:
    if vector.entry_weights is None:
        return np.full(vector.length, vector.weight, np.float32)
    return vector.entry_weights


def _set_entry_weights(vector: Vector, weights: Floats) -> None:
    """Count a mix of models as one model, once the weights of each entry sum to 1.

    Until then an array leaves `Vector.weight` alone, because a pruned model is still one model.
    """
    if np.allclose(weights, 1):
        vector.weight = 1.0
        vector.statistics = vector.statistics and replace(vector.statistics, mass=1.0)
    elif vector.is_model():
        vector.entry_weights = weights


def latest_statistics(operands: Sequence[Any]) -> Statistics | None:
    """Return the statistics of an element-wise function of the updates among *operands*."""
    latest = None
    for item in operands:
        if type(item) is Vector and item.statistics and not item.is_model():
            latest = superseding(latest, item.statistics) or latest if latest else item.statistics
    if latest and not latest.mass and latest.effect is not Effect.BLEND:  # `0 * update + array`
        latest = replace(latest, mass=1.0)
    return latest and latest.as_step()


def mean_steps(vectors: Sequence[Vector], weights: Iterable[float] | None = None) -> float:
    """Return the `steps` of an aggregate of *vectors*. A robust rule counts as their mean."""
    factors = [] if weights is None else [*map(float, weights)]
    if not (total := sum(factors)):
        return sum([vector.steps for vector in vectors]) / len(vectors)
    pairs = zip(vectors, factors, strict=True)
    return sum([vector.steps * weight for vector, weight in pairs]) / total


@dataclass(frozen=True, eq=False)
class StackedStatistics:
    """The evaluated running statistics of several models."""

    estimates: Sequence[Vector]

    @property
    def value(self) -> Floats:
        """One row per model. Read it within `Journal.observe`, or it is stored permanently."""
        return np.stack([estimate.value for estimate in self.estimates])


def trained_statistics(models: Sequence[Vector]) -> StackedStatistics | None:
    """Evaluate the running statistics of several models.

    Returns None if any of the models has no trained statistics yet.
    """
    carried = statistics_of(models)
    if not carried or not all(statistics.age for statistics in carried):
        return None
    estimates = [statistics.estimate for statistics in carried]
    models[0].graph.settle(estimates)
    return StackedStatistics(estimates)


def statistics_of(vectors: Sequence[Vector]) -> list[Statistics]:
    """Return the batch-norm running statistics attached to each vector.

    The result is empty if any vector has none.
    """
    if vectors[0].statistics is None:
        return []
    carried = [vector.statistics for vector in vectors if vector.statistics]
    return carried if len(carried) == len(vectors) else []


def joint_statistics(
    left: Vector, right: Vector, function: Any = operator.add
) -> Statistics | None:
    """Return the running statistics of the sum or the difference of two vectors."""
    if left.statistics is None or right.statistics is None:
        return left.statistics or right.statistics
    if left.is_model() != right.is_model():
        model, update = (left, right) if left.is_model() else (right, left)
        return update_statistics(
            model.statistics,  # type: ignore[arg-type]
            update.statistics,  # type: ignore[arg-type]
            is_gradient=update.is_gradient,
        )
    if not left.is_model() and (latest := superseding(left.statistics, right.statistics)):
        return latest
    if function is operator.add:
        pooled = pool_statistics((left.statistics, right.statistics))
        return _track_newest(pooled, left, right) if left.is_model() else pooled
    if left.is_model() and abs(left.weight - right.weight) <= 1e-6:
        return subtract_models(left.statistics, right.statistics)
    latest = subtract_statistics(left.statistics.newest or left.statistics, right.statistics)
    if right.statistics.is_decayed or _has_decayed(left, right) or _has_decayed(right, left):
        return replace(latest, is_decayed=True)
    starts_correction = 0 < right.weight < left.weight <= 1 and latest.outdates(right.statistics)
    return replace(latest, newest=latest) if starts_correction else latest


def _track_newest(pooled: Statistics, left: Vector, right: Vector) -> Statistics:
    """Return the statistics of a sum of models, whose outdated term counts only in a mix."""
    first, second = statistics_of((left, right))
    weight = left.weight + right.weight
    if first.newest and first.newest.outdates(second) and abs(weight - 1) <= 1e-6:
        return first.newest
    for new, old in ((first, second), (second, first)):
        if new.outdates(old):
            if abs(weight) <= 1e-6:
                return new
            if weight > 1 + 1e-6:
                return replace(pooled, newest=new)
            left.graph.misuse.has_outdated_model = True
    return pooled


def _has_decayed(model: Vector, start: Vector) -> bool:
    """Return whether *model* was trained from *start*, and scaled down on the way."""
    if abs(start.weight - 1) > 1e-6 or not MIN_DECAYED_WEIGHT < model.weight < 1:
        return False
    new, old = statistics_of((model, start))
    return new.continues(old)


def _statistics_of_sum(left: Vector, right: Vector, function: Any) -> Statistics | None:
    """Like `joint_statistics`, for arithmetic, which can take one step in several terms."""
    if left.statistics and right.statistics and (left.is_model() or right.is_model()):
        carried = left.statistics, right.statistics
        is_masked = left.entry_weights is not None or right.entry_weights is not None
        if left.is_model() != right.is_model():
            model, update = carried if left.is_model() else carried[::-1]
            if (update.effect is Effect.BATCH or update.batch) and model.includes(update):
                return after_same_batch(model, update) or model
        elif is_masked and function is operator.add and left.layout is None:
            return pool_layers(carried, (_entry_weights(left), _entry_weights(right)), left.start)
    return joint_statistics(left, right, function)


def _track_penalty(total: Vector, left: Vector, right: Vector) -> Statistics | None:
    """Return the statistics of a sum, which may be a gradient and the terms of a penalty."""
    if not (total.statistics and left.statistics):
        return total.statistics
    if right.statistics and not (left.is_model() or right.is_model()):
        return track_gradient(total.statistics, (left.statistics, right.statistics))
    if not total.is_model():
        return left.statistics.gradient or total.statistics
    if left.is_gradient and left.steps < 0:  # a step has the opposite sign
        return replace(total.statistics, gradient=left.statistics)
    if right.is_gradient and total.steps < left.steps and abs(left.weight - 1) > 1e-6:
        return replace(total.statistics, gradient=right.statistics)  # `mu * w + g`
    return (
        replace(total.statistics, gradient=None) if total.statistics.gradient else total.statistics
    )


def _join_layouts(total: Vector, left: Vector, right: Vector) -> None:
    """Give a sum the place of the term that has one in the model. Data takes on its kind too."""
    if 'data' in (left.kind, right.kind):
        placed = right if left.kind == 'data' and right.kind != 'data' else left
        total.is_gradient = placed.is_gradient
    elif left.layout is None or right.layout is None:
        placed = left if left.layout else right
    elif left.layout.matches(right.layout):
        placed = left
    else:
        raise AlgorithmError(
            'The operands were selected with different masks, so their entries belong to '
            'different parameters. Use `vector.put` to place them in whole vectors first.'
        )
    total.start = placed.start
    total.layout = placed.layout


def sum_vectors(vectors: Sequence[Vector], function: Any = operator.add) -> Vector:
    """Return the sum of *vectors*, or their difference if *function* is `operator.sub`.

    The result lists the contributions of all terms, without duplicates.
    """
    total, *others = vectors
    for vector in others:
        left = total
        total = left.graph.derive(function, left, operand(left, vector), like=left)
        total.weight = function(left.weight, vector.weight)
        total.steps = function(left.steps, vector.steps)
        total.is_gradient = left.is_gradient and vector.is_gradient
        total.contributions = None  # a model depends on everything computed so far
        if left.statistics or vector.statistics:
            total.statistics = _statistics_of_sum(left, vector, function)
            total.statistics = _track_penalty(total, left, vector)
        if left.entry_weights is not None or vector.entry_weights is not None:
            _set_entry_weights(total, function(_entry_weights(left), _entry_weights(vector)))
        if left.layout is not vector.layout:
            _join_layouts(total, left, vector)
    if others and not total.is_model():
        uncounted = [
            contribution
            for vector in vectors
            for contribution in vector.contributions or ()
            if not contribution.counted
        ]
        total.contributions = tuple(dict.fromkeys(uncounted))
    return total
