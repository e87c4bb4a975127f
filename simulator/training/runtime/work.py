"""What takes simulated time, and the programs that wait for it.

A program is a generator that yields a `Work` each time it waits. Programs are lighter than
processes of simpy: the runtime resumes them where the work ends.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from inspect import getargvalues
from pathlib import Path
from traceback import walk_tb
from types import GeneratorType
from typing import Any, NoReturn, TypeAlias

import numpy as np

from simulator.catalogue.calls import described_value, handed
from simulator.errors import AlgorithmError, BosphorusError
from simulator.seeds import Seeds
from simulator.tracebacks import is_own, near, place_of

__all__ = ['NUMBERS', 'Agent', 'Program', 'Steps', 'Work']

Steps: TypeAlias = Generator[Any, Any, Any]

HERE = str(Path(__file__).parent)
NUMBERS: Any = (int, float, np.number, np.bool_)
AT_ONCE = 10_000  # times that a program may go on without a wait, before it is told to make one


class Work:
    """Something that takes simulated time: ``yield`` it, or hand it to `Node.start`.

    The program gets back its *result*; of some work, *steps* have to be run for that. The clock
    treats it as an event of simpy, without a value.
    """

    __slots__ = ('callbacks', 'name', 'result', 'steps')

    _ok, _value = True, None

    def __init__(self, name: str, result: Any = None, steps: Steps | None = None):
        self.name, self.result, self.steps = name, result, steps
        # None when it is done, or has steps to run
        self.callbacks: tuple[Callable[[Any], None], ...] | None = () if steps is None else None

    @property
    def done(self) -> bool:
        """Whether it is over."""
        return self.callbacks is None

    def finish(self, result: Any = None) -> None:
        """End it now."""
        self.result = result
        self.end()

    def end(self, _: Any = None) -> None:
        """End it now, with the result it has."""
        callbacks, self.callbacks = self.callbacks, None
        for tell in callbacks or ():
            tell(self)

    def not_there_yet(self, *_: Any) -> NoReturn:
        """Refuse to be used in place of the result."""
        raise AlgorithmError(
            f'node.{self.name}(...) takes time: write `yield node.{self.name}(...)`'
        )

    __add__ = __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = __truediv__ = not_there_yet
    __neg__ = __getitem__ = __iter__ = __len__ = not_there_yet

    def __bool__(self) -> bool:
        return True

    lacks = not_there_yet  # whatever a program asks of it


class Program:
    """A generator that runs on a node until it returns, or its device crashes.

    Its *task*, if it has one, ends with it, and gets what it returns. While the *main* program of
    a node waits, that stands still; others go on beside it.
    """

    __slots__ = ('_node', '_resume', '_stack', '_task', 'is_main')

    def __init__(
        self, node: Agent, steps: Steps, task: Work | None = None, *, is_main: bool = False
    ):
        self._node, self._task, self.is_main = node, task, is_main
        self._stack: list[Any] = [steps]  # the last one runs, and those before it wait for it
        self._resume = (self.resume,)  # as a rule, all callbacks of what it waits for

    def resume(self, work: Any = Work('begin')) -> None:
        """Begin, or go on, as what it has waited for is over; errors tell where it was."""
        stack, node, value = self._stack, self._node, work.result
        before, node.at_main = node.at_main, self.is_main  # one may send another something at once
        try:
            while stack:
                try:
                    work = stack[-1].send(value)
                except StopIteration as end:
                    self._claim(None)
                    del stack[-1:]
                    value = end.value
                    if not stack:
                        self._end(value)
                    continue
                if node.unclaimed == (work,):  # as a rule
                    node.unclaimed = ()
                else:
                    work = work if isinstance(work, Work) else self._work_of(work)
                    self._claim(work)
                if (callbacks := work.callbacks) is not None:
                    node.at_once, work.callbacks = 0, callbacks + self._resume
                    break
                value = work.result
                if work.steps is None:
                    node.goes_on()
                else:
                    stack.append(work.steps)
        except Exception as error:
            if (told := self._told(error)) is error:
                raise
            raise told from error
        node.at_main = before

    def _told(self, error: Exception) -> Exception:
        """Return what the author of the program is told of an error."""
        told = error
        if isinstance(error, AttributeError) and hasattr(error.obj, 'lacks'):
            try:  # work and messages know better
                error.obj.lacks(error.name)
            except AlgorithmError as better:
                told = better
        if isinstance(told, AlgorithmError):
            told.place = told.place or place_of(error).removesuffix(': ') or self.place
        elif not isinstance(told, BosphorusError):
            _note(told)
        return told

    def stop(self) -> None:
        """End it where it is."""
        self._task, self.is_main = None, False  # if it is at work now, nothing comes of its end
        while self._stack:
            each = self._stack.pop()
            if not each.gi_running:
                each.close()

    def _end(self, value: Any) -> None:
        """Hand over what it has returned."""
        node = self._node
        if self._task is not None:
            self._task.finish(value)
        elif self.is_main and node.runtime.experiment.scoreboard.wants(node.round):
            node.leave()

    def _claim(self, work: Any) -> None:
        """Refuse to go on if anything else was asked for than *work*, which is waited for now."""
        forgotten = [each.name for each in self._node.unclaimed if each is not work]
        self._node.unclaimed = ()
        if forgotten:
            name = forgotten[0]
            raise AlgorithmError(
                f'node.{name}(...) was neither yielded nor started: write `yield node.{name}(...)`,'
                f' or `node.start(node.{name}(...))` to let it go on in the background',
                self.place,
            )

    def _work_of(self, steps: Any) -> Work:
        """Return the work of running steps that an author has yielded as they are."""
        if not isinstance(steps, GeneratorType):
            raise AlgorithmError(
                '`yield` is for one thing that takes simulated time, such as node.gradient(...), '
                f'not for {described_value(steps)}',
                self.place,
            )
        return Work('steps', steps=steps)

    @property
    def _authors(self) -> Any:
        """The innermost steps that an author has written, and not the runtime."""
        written = [e for e in self._stack if not e.gi_code.co_filename.startswith(HERE)]
        return (written or self._stack)[-1]

    @property
    def is_own(self) -> bool:
        """Whether it goes on, and a user has written it."""
        return bool(self._stack) and is_own(self._authors.gi_code.co_filename)

    @property
    def place(self) -> str:
        """The line at which the author's program stands."""
        code, frame = self._authors.gi_code, self._authors.gi_frame
        line = code.co_firstlineno if frame is None else frame.f_lineno
        return f'{near(code.co_filename)}:{line}'


class Agent:
    """Who runs programs, which wait for others, draw, and let things go on in the background.

    It is quick to reach what stands in slots; what a program has misspelt goes into ``__dict__``.
    """

    __slots__ = (
        *('__dict__', '__weakref__', '_draws', 'at_main', 'at_once', 'clock', 'device', 'id'),
        *('round', 'runtime', 'seeds', 'streams', 'unclaimed'),
    )

    def __init__(self, runtime: Any, id_: int, device: int):
        self.runtime, self.clock = runtime, runtime.experiment.clock
        self.id, self.device, self.round = id_, device, 1
        self.seeds: Seeds = runtime.experiment.cluster.seeds
        self.streams: dict[Any, np.random.Generator] = {}
        self._draws: list[float] = []
        self.at_once = 0  # how often it has gone on since it last waited
        self.at_main = False  # whether its main program is at work
        self.unclaimed: tuple[Work, ...] = ()  # what was asked for, and has to be waited for

    @property
    def now(self) -> float:
        """Simulated seconds."""
        return float(self.clock.now)

    @property
    def running(self) -> bool:
        """Whether the run goes on."""
        self.at_once += 1
        if self.at_once > AT_ONCE:
            self.goes_on()
        return not self.runtime.board.ended

    def goes_on(self) -> None:
        """Count that a program goes on without a wait; refuse one that would do so for ever."""
        self.at_once += 1
        if self.at_once > AT_ONCE:
            raise AlgorithmError(
                f'the program has gone on {AT_ONCE:,} times at {self.now:.6g} s, without a wait: '
                'its loop has to yield something that takes time, such as node.gradient(...)'
            )

    def start(self, work: Work | Steps) -> Work:
        """Let something go on in the background; ``yield`` what is returned for its result."""
        if not isinstance(work, Work | GeneratorType):
            raise AlgorithmError(
                'node.start takes what takes simulated time, such as node.all_reduce(...), or what '
                f'a function with `yield` returns once it is called, not {described_value(work)}'
            )
        self.unclaimed = tuple(each for each in self.unclaimed if each is not work)

        def waiting() -> Steps:
            return (yield work)

        task = Work('start')
        program = Program(self, waiting(), task)
        self.runtime.membership.running[self.id].append(program)
        program.resume()
        return task

    def leave(self) -> None:
        """Take part no longer; who returns from its program early leaves, too."""
        self.runtime.membership.left(self)

    def sleep(self, seconds: float) -> Work:
        """Wait for so many simulated seconds."""
        if not isinstance(seconds, NUMBERS) or not seconds >= 0:
            raise AlgorithmError(f'node.sleep takes seconds, such as 0.05, not {seconds!r}')
        work = Work('sleep')
        self.clock.timeout(seconds).callbacks.append(work.end)
        return self.claimed(work)

    def waited(self, name: str, since: float) -> None:
        """Record that the node has stood still since then."""
        if self.at_main:
            self.runtime.experiment.waited(self.device, name, self.round, since)

    def claimed(self, work: Work) -> Work:
        """Note that *work* has to be yielded, or started, before anything else."""
        self.unclaimed += (work,)
        return work

    # what is drawn

    def rng(self, name: str) -> np.random.Generator:
        """Return the node's own stream of draws for some purpose; it goes on from call to call."""
        if name not in self.streams:
            self.streams[name] = self.seeds.stream(name, device=self.device)
        return self.streams[name]

    def common_rng(self, name: str) -> np.random.Generator:
        """Return draws that are the same on all nodes in one round."""
        return self.seeds.stream(name, round=self.round)

    def common(self, name: str, draw: Callable[[np.random.Generator], Any]) -> Any:
        """Return what *draw* makes of `common_rng`: once for all nodes of a round."""
        drawn = self.runtime.drawn
        key = (self.round, name)
        if key not in drawn:
            for old in [each for each in drawn if each[0] < self.round - 4]:
                del drawn[old]
            drawn[key] = draw(self.common_rng(name))
        return drawn[key]

    def draw(self) -> float:
        """Draw a number, uniform on [0, 1)."""
        if not self._draws:  # a block at a time is quicker
            self._draws = self.rng('partners').random(32).tolist()
        return self._draws.pop()

    def one_of(self, peers: Sequence[int]) -> int:
        """Draw one of some nodes, all with the same chance."""
        return peers[int(self.draw() * len(peers))]


def _note(error: Exception) -> None:
    """Let an error in a user's program tell what that was handed."""
    frames = [each for each, _ in walk_tb(error.__traceback__) if is_own(each.f_code.co_filename)]
    if frames and not hasattr(error, '__notes__'):
        names, *_, held = getargvalues(frames[0])
        error.add_note(handed({name: held[name] for name in names if name in held}))
