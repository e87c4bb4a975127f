"""Messages between nodes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NoReturn, Protocol, TypeAlias

from bosphorus.simulator.diagnostics.errors import AlgorithmError, did_you_mean
from bosphorus.simulator.training.basics.work import Work
from bosphorus.simulator.training.lazy.vectors import Contribution, Vector
from bosphorus.simulator.training.nodes.state import NodeState

Content: TypeAlias = dict[str, Any]
NO_METADATA: Content = {}
HEADER = frozenset(
    {'source', 'number', 'kind', 'round', 'contributions', 'runtime_info', 'remarks'}
)


class _SizeField:
    """A message's field `size`, whose use tells it from a number of bytes; see `size_fields`."""

    def __get__(self, message: Message | None, _: type) -> Any:
        if message is None or 'size' not in vars(message):
            raise AttributeError('size', name='size', obj=message)
        if on_read := message.runtime_info.get('on_size_read'):
            on_read()
        return vars(message)['size']

    def __set__(self, message: Message, value: Any) -> NoReturn:  # so that it precedes `__dict__`
        message.__setattr__('size', value)


class Message:
    """An immutable message whose values are available as attributes, such as `message.model`.

    Attributes
    ----------
    source : int
        The sender's id.
    number : int
        The sender's index among the workers or servers.
    kind : str
        The label by which receivers select it.
    round : int
        The sender's round; for a reply, the round of the request.
    contributions : sequence of Contribution
        The computations that contributed to the message.
    runtime_info : mapping
        Metadata for the runtime.
    """

    source: int
    number: int
    kind: str
    round: int
    contributions: Sequence[Contribution]
    runtime_info: Content
    size = _SizeField()

    def __init__(self, fields: Content):
        object.__setattr__(self, '__dict__', fields)

    if TYPE_CHECKING:  # the content can have any name

        def __getattr__(self, name: str) -> Any: ...

    def replace(self, **content: Any) -> Message:
        """Return a copy of the message with the given values replaced."""
        info = self.runtime_info
        if 'original' not in info and not HEADER.issuperset(content):  # see `aggregation.planned`
            info = {**info, 'original': self}
        return Message({**self.__dict__, 'runtime_info': info, **content})

    def __setattr__(self, name: str, value: Any) -> NoReturn:
        raise AlgorithmError(
            f'Messages are immutable. Use `message.replace({name}=...)` to create a modified copy.'
        )

    def _explain_missing(self, name: str) -> NoReturn:
        suggestion = did_you_mean(name, sorted(self.__dict__))
        raise AlgorithmError(f'The message {self.kind!r} has no attribute {name!r}{suggestion}')

    def __deepcopy__(self, _: Any) -> Message:
        return self

    def __repr__(self) -> str:
        return f'<{self.kind} of round {self.round} from {self.source}>'


def message_from(
    node: NodeState, kind: str, content: Mapping[str, Any], round_: int | None, metadata: Content
) -> Message:
    """Create a message from *node*, and attach the node's recent training contributions."""
    if not HEADER.isdisjoint(content):
        name = min(HEADER & content.keys())
        raise AlgorithmError(
            f'The name {name!r} is reserved in messages. Send the value under a different name.'
        )
    contributions = node.contributions
    may_omit_work = node.host == 'worker' and len(contributions) > 1
    for name in content:
        if type(value := content[name]) is Vector:
            may_omit_work &= [*(value.contributions or ())] != contributions
            if value.unused:
                value.mark_used()
    if 'intermediate' not in metadata:  # else the node's reply must still list its steps so far
        node.handed_out = True
    if may_omit_work:
        contributions = _without_dropped_work(node, content)
    if node.byzantine and node.is_attacking:
        metadata = {**metadata, 'attacking': True}
    return Message(
        {
            'source': node.id,
            'number': node.number,
            'kind': kind,
            'round': node.round if round_ is None else round_,
            'contributions': contributions,
            'runtime_info': metadata,
            **content,
        }
    )


def vector_contributions(content: Mapping[str, Any]) -> list[Sequence[Contribution]]:
    """Return the computations behind each vector in *content*, or [] unless all are known."""
    known = [value.contributions or () for value in content.values() if type(value) is Vector]
    has_containers = any(isinstance(value, dict | list | tuple) for value in content.values())
    return known if all(known) and not has_containers else []


def _without_dropped_work(node: NodeState, content: Mapping[str, Any]) -> list[Contribution]:
    """Return a worker's contributions, without its own that no vector in *content* includes."""
    if not (known := vector_contributions(content)):
        return node.contributions
    sent = set().union(*known)
    kept = [item for item in node.contributions if item in sent or item.worker != node.number]
    return kept if 0 < len(kept) < len(node.contributions) else node.contributions


def message_payload(message: Message) -> Content:
    """Return a message's payload as a dictionary, without the header fields."""
    return {name: value for name, value in vars(message).items() if name not in HEADER}


def vector_name(message: Message) -> str | None:
    """Return the name of the first vector in a message, or None if it has no vector."""
    for name, value in vars(message).items():
        if type(value) is Vector:
            return name
    return None


def first_vector(message: Message) -> str:
    """Return the name of the first vector in a message, which must have one."""
    if (name := vector_name(message)) is not None:
        return name
    raise AlgorithmError(
        f'The message {message.kind!r} contains no vector. Send a vector as a keyword '
        'argument, as in `node.send(to, model=...)`.'
    )


class Messages(list[Message]):
    """A list of messages of the same kind and round, sorted by sender."""

    def __init__(self, messages: Iterable[Message], kind: str, round_: int):
        super().__init__(messages)
        self.kind = kind
        self.round = round_


class Departures(Protocol):
    """The service that reports when messages leave their sender, and cancels them."""

    def have_left(self, sent: Sent) -> bool:
        """Return whether no message of *sent* is still at its sender."""

    def wait(self, sent: Sent) -> Work:
        """Return the work that ends when `have_left` becomes true."""

    def cancel(self, sent: Sent) -> None:
        """Cancel the messages that have not left."""


class Sent(list[Any]):
    """The result of `Node.send`, which a program can yield and cancel like a `Work`.

    It lists one arrival event per message. It is not a `Work` itself, because most sends are never
    awaited, and must stay cheap.

    Attributes
    ----------
    departures : Departures
        Set before a program gets it.
    """

    __slots__ = ('departures',)
    departures: Departures

    @property
    def done(self) -> bool:
        """Whether every message has left the sender, or is lost or canceled."""
        return self.departures.have_left(self)

    def cancel(self) -> None:
        """Cancel the messages that have not left the sender."""
        self.departures.cancel(self)

    @property
    def has_arrived(self) -> bool:
        """Whether every message has either arrived or been lost."""
        for event in self:  # noqa: SIM110 - a generator costs more than the usual single check
            if event.callbacks is not None:
                return False
        return True

    def after_arrival(self, callback: Callable[[], None]) -> None:
        """Call *callback* once all messages have arrived or been lost."""
        if self.has_arrived:
            callback()
            return
        for event in self:
            if event.callbacks is not None:
                event.callbacks += (lambda _: callback() if self.has_arrived else None,)


def as_work(operation: Any) -> Any:
    """Return the `Work` that waits for the result of `Node.send`, and anything else unchanged."""
    return operation.departures.wait(operation) if type(operation) is Sent else operation
