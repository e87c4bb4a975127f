"""The interface that all compressors and wire formats implement.

A packet's size is the true length of its encoding. Sender and receiver both know the number of
parameters d, the compressor and its options, so these are never transmitted. Everything else is.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, Protocol, Self, TypeAlias, runtime_checkable

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.device_arrays import DeviceArray
from bosphorus.simulator.diagnostics.errors import BosphorusError

Vector: TypeAlias = NDArray[np.float32]
Indices: TypeAlias = NDArray[np.intp]
State: TypeAlias = tuple[Any, ...]

QUIET = np.errstate(all='ignore')
"""Silences NumPy warnings: inf and NaN are valid values in diverging or attacked runs."""


class CompressionError(BosphorusError, ValueError):
    """A compressor cannot be applied to a vector, or combined with another compressor."""


class Form(Protocol):
    """Protocol for wire formats, which define how a vector is serialized.

    Sender and receiver both know the format, so it is never transmitted.
    *content* is the transmitted data as arrays. Each form has its own content type.
    """

    def size(self, d: int, kept: int) -> int | None:
        """Return the encoded size in bytes, or None if it depends on the data.

        *d* is the dimension of the vector, and *kept* is the number of entries that are sent.
        """
        ...

    def encode(self, content: Any, d: int) -> bytes:
        """Serialize a packet's payload to bytes."""
        ...

    def decode(self, data: bytes, d: int) -> Any:
        """Deserialize a packet's payload from bytes."""
        ...

    def vector(self, content: Any, d: int) -> Vector:
        """Reconstruct a vector of dimension *d* from a packet's payload."""
        ...


@runtime_checkable
class Choosing(Form, Protocol):
    """Protocol for sparse and low-rank wire formats, whose values can also be quantized."""

    def overhead(self, d: int, kept: int) -> int:
        """Return the size in bytes of the header and the indices."""
        ...

    def holding(self, numbers: Form) -> Self:
        """Return a copy of this wire format that uses another format for its values."""
        ...


class Packet(NamedTuple):
    """A compressed vector and its size on the wire.

    Attributes
    ----------
    vector : array of float32, shape (d,)
        The vector that the receiver decodes.
    bytes : int
        The size on the wire, including headers.
    indices : array of int, shape (k,), optional
        The sorted indices of the transmitted entries, if only some are sent.
    form : Form, optional
        The wire format, which `encode` needs.
    content
        The data that `form` encodes.
    """

    vector: Vector
    bytes: int
    indices: Indices | None = None
    form: Form | None = None
    content: Any = None


class Promises(NamedTuple):
    """The bias and error guarantees of a compressor.

    They hold for the compressor C and all finite vectors x within its numeric range.

    Attributes
    ----------
    unbiased : bool
        Whether E C(x) = x.
    error : callable, optional
        ``d -> bound`` on E||C(x) - x||^2 / ||x||^2. If it is below 1, C is a contraction with delta
        = 1 - error(d). None if a packet also depends on earlier vectors.
    memory : bool
        Whether the error of one packet is carried over to later ones.
    incremental : bool
        Whether the encoding holds the difference between the packet's vector and the previous one.
    """

    unbiased: bool
    error: Callable[[int], float] | None
    memory: bool = False
    incremental: bool = False


class Compressor(NamedTuple):
    """A gradient compressor: the pure functions `init` and `apply`, and their metadata.

    Attributes
    ----------
    init : callable
        ``d -> state``.
    apply : callable
        ``(vector (d,), state, rng) -> (packet, state)``. Computes in float32 and does not modify
        its arguments.
    form : Form or None
        The wire format of all its packets.
    kept : callable
        ``(d, step) -> k``: the number of values in the packet of *step* (0, 1, ...), or None if it
        is data-dependent.
    flops : callable
        ``d -> flops`` to compress one vector, at one operation per entry and pass. Decoding is not
        counted. A GPU preset also uses the passes that `CompressorProperties` declares.
    promises : Promises
    stack : callable, optional
        A faster, batched `apply` for many senders, with bitwise identical results: ``(vectors (W,
        d), states, rngs) -> [(packet, state), ...]``.
    """

    init: Callable[[int], State]
    apply: Callable[[Vector, State, np.random.Generator], tuple[Packet, State]]
    form: Form | None
    kept: Callable[[int, int], int | None]
    flops: Callable[[int], float]
    promises: Promises
    stack: Callable[..., list[tuple[Packet, State]]] | None = None

    def size(self, d: int, step: int = 0) -> int | None:
        """Return the packet size in bytes at *step*, or None if it is data-dependent."""
        kept = self.kept(d, step)
        return None if kept is None or self.form is None else self.form.size(d, kept)

    def apply_all(
        self,
        vectors: Vector,
        states: Sequence[State],
        rngs: Sequence[np.random.Generator],
    ) -> list[tuple[Packet, State]]:
        """Compress a batch of vectors, each with its sender's state and random generator."""
        if self.stack is not None:
            return self.stack(vectors, states, rngs)
        return [self.apply(*arguments) for arguments in zip(vectors, states, rngs, strict=True)]


def encode(packet: Packet) -> bytes:
    """Serialize a packet to exactly ``packet.bytes`` bytes.

    Raises
    ------
    CompressionError
        If the packet has no wire format.

    Examples
    --------
    >>> from bosphorus.simulator.compression.selection import top_k
    >>> compressor, rng = top_k(k=1), np.random.default_rng(0)
    >>> packet, _ = compressor.apply(np.array([3, -4], np.float32), compressor.init(2), rng)
    >>> encode(packet).hex(), packet.bytes
    ('0100000002000080c0', 9)
    """
    if packet.form is None:
        raise CompressionError(
            'encode: The packet has no wire format. Set its `form` in the compressor.'
        )
    return packet.form.encode(packet.content, len(packet.vector))


@QUIET
def decode(data: bytes, form: Form, d: int) -> Vector:
    """Reconstruct a vector of dimension *d* from bytes in the wire format *form*."""
    return form.vector(form.decode(data, d), d)


def contraction(compressor: Compressor, dimension: int) -> tuple[float, float | None]:
    """Return the scale factor that makes a compressor contractive, and the resulting delta.

    In expectation, ||x - factor C(x)||^2 <= (1 - delta) ||x||^2. An unbiased C with variance omega
    ||x||^2 is scaled by 1 / (1 + omega) [1]_. Delta is None if there is no guarantee.

    References
    ----------
    .. [1] Koloskova, Stich & Jaggi, "Decentralized Stochastic Optimization and Gossip Algorithms
       with Compressed Communication", ICML 2019, arXiv:1902.00340.

    Examples
    --------
    >>> from bosphorus.simulator.compression.selection import random_k, threshold, top_k
    >>> contraction(top_k(fraction=0.1), 100), contraction(random_k(fraction=0.1), 100)
    ((1.0, 0.1), (0.1, 0.1))
    >>> contraction(threshold(value=1.0), 100)
    (1.0, None)
    """
    error = compressor.promises.error and compressor.promises.error(dimension)
    if error is None:
        return 1.0, None
    if error < 1:
        return 1.0, round(1 - error, 12)
    return (1 / (1 + error), 1 / (1 + error)) if compressor.promises.unbiased else (1.0, None)


def as_float32(vector: Any) -> Vector:
    """Convert the input of a compressor that `takes_device_arrays`, and leave it where it is."""
    if type(vector) is DeviceArray:
        return vector.astype(np.float32, copy=False)  # type: ignore[no-any-return]
    return np.asarray(vector, np.float32)


def no_state(d: int) -> State:
    """Return the empty state of a stateless compressor."""
    return ()


def everything(d: int, step: int) -> int:
    """Return the number of entries that a dense compressor sends, which is always *d*."""
    return d
