"""The compiled loop over time that all recurrent cells share.

The input projection and the weight gradients are single BLAS products over all time steps. A
recurrent product has only as many rows as the batch, too few for BLAS to recoup packing the matrix
at every step, so the loop packs it once. Arrays are (workers, steps, batch, units), with the units
padded to whole vectors.

A cell is a table of recurrent products, and two functions that compute the gates of one sample:
one runs after each product of the forward pass, the other before each product of the backward pass.
Besides the hidden state, a cell has one more vector per step, its *memory*. Each bias has a *slot*,
in which its sum is accumulated: one per gate, and then one per extra bias.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.kernels.jit import (
    Buffer,
    Offsets,
    allocate_aligned,
    inner,
    macro,
    round_up,
)
from bosphorus.simulator.learning.models.kernels.products import pack
from bosphorus.simulator.learning.models.kernels.simd import (
    LANES,
    Pointer,
    Vector,
    at,
    load,
    splat,
    store,
)
from bosphorus.simulator.learning.models.kernels.strided import Matrix, add_product, as_is

if TYPE_CHECKING:
    from bosphorus.simulator.learning.models.layer import Views
    from bosphorus.simulator.learning.models.recurrent.cell import Present


HIDDEN, MEMORY = range(2)

Panels = tuple[Buffer, ...]
"""The packed matrix of each `Product`."""

_PANEL = 64 if LANES == 16 else 16  # the columns of one tile of `add_product`


class Product(NamedTuple):
    """The product of a state with the columns of the recurrent matrix for some of the gates.

    Attributes
    ----------
    first_gate, gates : int
        The range of gates.
    source : int
        `HIDDEN` for the hidden state before the step, or `MEMORY` for the memory of this step.
    first_slot : int
        The first of the slots to which the product is added.
    """

    first_gate: int
    gates: int
    source: int
    first_slot: int


class Tape(NamedTuple):
    """The arrays that the forward pass fills and the backward pass reads."""

    slots: Buffer  # (W, T, B, at least slots * width); the cell replaces sums by activations
    states: Buffer  # (2, W, 1 + T, B, width): the hidden state and the memory
    biases: Buffer  # (W, slots * width)
    present: NDArray[np.bool_]  # (W, T, B)
    products: Offsets  # one `Product` per row
    option: int


class Gradients(NamedTuple):
    """The arrays that the backward pass works on."""

    upstream: Buffer  # (W, T, B, width)
    carried: Buffer  # (2, W, B, width): with respect to the hidden state and the memory
    slopes: Buffer  # like `Tape.slots`: with respect to the sums
    biases: Buffer  # (W, slots * width)


class Sample(NamedTuple):
    """One sample at one time step. Each slot, bias and state has *width* elements."""

    slots: Pointer
    biases: Pointer
    hidden: Pointer
    memory: Pointer
    next_hidden: Pointer
    next_memory: Pointer
    width: int
    option: int


class SampleGradients(NamedTuple):
    """The gradients of a `Sample`.

    The cell fills *slopes*. It replaces *hidden* and *memory*, which refer to the states after the
    step, by the gradients with respect to the states before it, leaving out the products' terms.
    """

    slopes: Pointer
    hidden: Pointer
    memory: Pointer


class CompiledCell(NamedTuple):
    """A cell's products, its kernels, and a number that its gate code reads as `Sample.option`."""

    products: tuple[Product, ...]
    forward: Callable[[Tape, Panels], None]
    backward: Callable[[Tape, Panels, Gradients], None]
    option: int = 0


class CompiledRecurrence:
    """A forward pass of a cell over a batch, which saves activations for the backward pass.

    Parameters
    ----------
    cell : CompiledCell
    weights : sequence of array
        Input matrix (W, k, gates * H), bias (W, gates * H), recurrent matrix (W, H, gates * H),
        and any extra biases (W, H).
    samples : array, shape (W, B, T, k)
    start : sequence of array, shape (W, H, B)
        The hidden state before the first step, and the memory if the cell carries it on.
    present : array of bool, shape (W, T, 1, B), or None
        Marks the steps that are not padding. States pass through padded steps unchanged.

    Attributes
    ----------
    outputs : array, shape (W, B, T, H)
    final : list of array, shape (W, H, B)
        The states of *start* after the last step.
    """

    def __init__(
        self, cell: CompiledCell, weights: Views, samples: Floats, start: Views, present: Present
    ):
        workers, batch, steps, _ = samples.shape
        matrix, bias, recurrent, *extra_biases = weights
        self._cell = cell
        self._units = units = recurrent.shape[1]
        self._width = width = round_up(units, LANES)
        self._matrix = self._pad(matrix)
        self._recurrent = [
            self._pad(recurrent[..., first * units : (first + count) * units])
            for first, count, _, _ in cell.products
        ]
        self._inputs = _rows(np.ascontiguousarray(samples.swapaxes(1, 2), np.float32))
        biases = self._pad(np.ascontiguousarray(np.concatenate([bias, *extra_biases], axis=1)))
        self._tape = tape = Tape(
            # Rows that are a multiple of 4 KiB apart would evict each other from the L1 cache.
            slots=allocate_aligned(workers, steps, batch, biases.shape[1] + LANES),
            states=allocate_aligned(2, workers, steps + 1, batch, width),
            biases=biases,
            present=np.ones((workers, steps, batch), np.bool_),
            products=np.array(cell.products, np.int64),
            option=cell.option,
        )
        if present is not None:
            tape.present[...] = present[:, :, 0]
        _set_states(tape.states[:, :, 0], start)
        gate_columns = self._matrix.shape[2]
        np.matmul(self._inputs, self._matrix, out=_rows(tape.slots)[..., :gate_columns])
        tape.slots[..., gate_columns : biases.shape[1]] = 0
        cell.forward(tape, tuple(pack(matrix, _PANEL) for matrix in self._recurrent))
        self.outputs: Floats = tape.states[HIDDEN, :, 1:, :, :units].swapaxes(1, 2)
        self.final: list[Floats] = [*tape.states[: len(start), :, -1, :, :units].swapaxes(2, 3)]

    def back(
        self, upstream: Floats, final: Views, gradients: Views, wanted: bool
    ) -> tuple[Floats | None, list[Floats]]:
        """Write the weight gradients, and return the gradients of the inputs and initial states."""
        tape, units, width = self._tape, self._units, self._width
        workers, steps, batch = tape.present.shape
        buffers = Gradients(
            upstream=allocate_aligned(workers, steps, batch, width, zeroed=width > units),
            carried=allocate_aligned(2, workers, batch, width),
            slopes=allocate_aligned(*tape.slots.shape),
            biases=np.zeros_like(tape.biases),
        )
        buffers.upstream[..., :units] = upstream.swapaxes(1, 2)
        _set_states(buffers.carried, final)
        panels = tuple(pack(matrix.swapaxes(1, 2), _PANEL) for matrix in self._recurrent)
        self._cell.backward(tape, panels, buffers)

        slopes = _rows(buffers.slopes)
        self._write_gradients(slopes, buffers.biases, gradients)
        start: list[Floats] = [*buffers.carried[: len(final), :, :, :units].swapaxes(2, 3)]
        if not wanted:
            return None, start
        inputs = np.matmul(slopes[..., : self._matrix.shape[2]], self._matrix.swapaxes(1, 2))
        return inputs.reshape(workers, steps, batch, -1).swapaxes(1, 2), start

    def _write_gradients(self, slopes: Floats, biases: Floats, gradients: Views) -> None:
        matrix, bias, recurrent, *extra_biases = gradients
        states, units, width = self._tape.states, self._units, self._width
        self._multiply_into(matrix, self._inputs, slopes)
        for first, count, source, first_slot in self._cell.products:
            operand = states[HIDDEN, :, :-1] if source == HIDDEN else states[MEMORY, :, 1:]
            columns = recurrent[..., first * units : (first + count) * units]
            self._multiply_into(
                columns, _rows(operand)[..., :units], slopes[..., first_slot * width :]
            )
        sums = self._unpad(biases)
        for gradient in (bias, *extra_biases):
            gradient[...], sums = sums[:, : gradient.shape[1]], sums[:, gradient.shape[1] :]

    def _multiply_into(self, gradient: Floats, operand: Floats, slopes: Floats) -> None:
        """Write the gradient of a matrix, given its operand and slopes that start at its gates."""
        factors = (
            operand.swapaxes(1, 2),
            slopes[..., : gradient.shape[2] // self._units * self._width],
        )
        if self._width == self._units:
            np.matmul(*factors, out=gradient)
        else:
            gradient[...] = self._unpad(np.matmul(*factors))

    def _pad(self, array: Floats) -> Floats:
        """Zero-pad each gate in the last axis to a multiple of the SIMD width."""
        if self._width == self._units:
            return array
        gates = array.reshape(*array.shape[:-1], -1, self._units)
        padded = np.zeros((*gates.shape[:-1], self._width), np.float32)
        padded[..., : self._units] = gates
        return padded.reshape(*array.shape[:-1], -1)

    def _unpad(self, array: Floats) -> Floats:
        gates = array.reshape(*array.shape[:-1], -1, self._width)
        return gates[..., : self._units].reshape(*array.shape[:-1], -1)


def _rows(array: Floats) -> Floats:
    """Merge the time and batch axes of an array.

    The shape changes from (W, T, B, units) to (W, T * B, units).
    """
    return array.reshape(len(array), -1, array.shape[-1])


def _set_states(target: Buffer, states: Views) -> None:
    """Copy one or two arrays (W, H, B) to *target* (2, W, B, width), and zero the rest of it."""
    target[...] = 0
    for index, state in enumerate(states):
        target[index, :, :, : state.shape[1]] = state.swapaxes(1, 2)


@inner
def _locate_sample(tape: Tape, worker: int, step: int, sample: int) -> Sample:
    _, workers, length, batch, width = tape.states.shape
    hidden = at(tape.states, ((worker * length + step) * batch + sample) * width)
    memory = at(hidden, workers * length * batch * width)
    return Sample(
        at(tape.slots, ((worker * (length - 1) + step) * batch + sample) * tape.slots.shape[3]),
        at(tape.biases, worker * tape.biases.shape[1]),
        hidden,
        memory,
        at(hidden, batch * width),
        at(memory, batch * width),
        width,
        tape.option,
    )


@inner
def _read_product(tape: Tape, stage: int) -> Product:
    row = at(tape.products, stage * tape.products.shape[1])
    return Product(row[0], row[1], row[2], row[3])


@inner
def sum_of(sample: Sample, index: int) -> Vector:
    """Return the vector at *index* in the slots, plus its bias."""
    return load(sample.slots, index) + load(sample.biases, index)


@inner
def _accumulate(target: Pointer, source: Pointer, count: int) -> None:
    for index in range(0, count, LANES):
        store(target, index, load(target, index) + load(source, index))


@macro
def _add_packed_product(
    left: Matrix, panels: Buffer, out: Matrix, shape: tuple[int, int], turn: tuple[int, int]
) -> None:
    """Add the product of *left* and a worker's matrix to *out*, which has this *shape*.

    *turn* is the worker and the time step. The panels are visited in alternating order, so a matrix
    that exceeds the cache starts with the part that is still there. No sum depends on that order.
    """
    (batch, columns), (worker, step) = shape, turn
    _, count, depth, _ = panels.shape
    direction, size = 1 - 2 * (step % 2), depth * _PANEL
    for visit in range(count):
        index = visit if direction == 1 else count - 1 - visit
        panel = at(panels, (worker * count + index) * size)
        upcoming = size if visit < count - 1 else 0  # the next panel, which is prefetched
        add_product(
            as_is(left),
            (panel, np.int64(_PANEL)),  # type: ignore[arg-type] # numba would specialize on an int
            (at(out[0], index * _PANEL), out[1]),
            (batch, depth, min(_PANEL, columns - index * _PANEL)),
            (at(panel, direction * upcoming), upcoming),
        )


@macro
def run_forward(compute_gates: Callable[[int, Sample], None], tape: Tape, panels: Panels) -> None:
    """Run a cell forward in time, writing its gates and states to the tape.

    ``compute_gates(stage, sample)`` is called once the product *stage* is in its slots.
    """
    workers, steps, batch, stride = tape.slots.shape
    width = tape.states.shape[4]
    for worker in range(workers):
        for step in range(steps):
            first = _locate_sample(tape, worker, step, 0)
            for stage in range(len(panels)):
                _, gates, source, first_slot = _read_product(tape, stage)
                _add_packed_product(
                    (first.hidden if source == HIDDEN else first.next_memory, width),
                    panels[stage],
                    (at(first.slots, first_slot * width), stride),
                    (batch, gates * width),
                    (worker, step),
                )
                for index in range(batch):
                    sample = _locate_sample(tape, worker, step, index)
                    if tape.present[worker, step, index]:
                        compute_gates(stage, sample)
                        continue
                    for unit in range(0, width, LANES):
                        store(sample.next_hidden, unit, load(sample.hidden, unit))
                        store(sample.next_memory, unit, load(sample.memory, unit))


@macro
def run_backward(
    compute_slopes: Callable[[int, Sample, SampleGradients], None],
    tape: Tape,
    panels: Panels,
    buffers: Gradients,
) -> None:
    """Backpropagate through time, writing the slopes and the gradients of the biases.

    ``compute_slopes(stage, sample, gradients)`` must write the slopes of the product *stage*. The
    gradient of that product's source is then added to *gradients*, before the preceding stage.
    """
    workers, steps, batch, stride = tape.slots.shape
    width, biases = tape.states.shape[4], tape.biases.shape[1]
    plane = batch * width
    for worker in range(workers):
        hidden = at(buffers.carried, worker * plane)
        memory = at(hidden, workers * plane)
        for step in range(steps - 1, -1, -1):
            slopes = at(buffers.slopes, (worker * steps + step) * batch * stride)
            _accumulate(hidden, at(buffers.upstream, (worker * steps + step) * plane), plane)
            for stage in range(len(panels) - 1, -1, -1):
                for index in range(batch):
                    gradients = SampleGradients(
                        at(slopes, index * stride),
                        at(hidden, index * width),
                        at(memory, index * width),
                    )
                    if tape.present[worker, step, index]:
                        compute_slopes(stage, _locate_sample(tape, worker, step, index), gradients)
                        continue
                    for column in range(0, biases, LANES):
                        store(gradients.slopes, column, splat(0))
                _, _, source, first_slot = _read_product(tape, stage)
                _add_packed_product(
                    (at(slopes, first_slot * width), stride),
                    panels[stage],
                    (hidden if source == HIDDEN else memory, width),
                    (batch, width),
                    (worker, step),
                )
            for index in range(batch):
                _accumulate(at(buffers.biases, worker * biases), at(slopes, index * stride), biases)
