"""Count the arrays and lazy vectors that a run holds, including those that are garbage."""

import gc
import sys
from contextlib import contextmanager, suppress
from tempfile import TemporaryDirectory
from typing import NamedTuple
from unittest.mock import patch

import numpy as np

import bosphorus
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.runtime.compute import backlog

GARBAGE_BYTES = 50_000  # about 7 models
MIN_FRACTION = 0.05  # of a model; smaller arrays hold metrics, and larger ones may be fragments


class Census(NamedTuple):
    models: float  # the size of the floating-point arrays and tensors
    vectors: int  # evaluated or not


class Measured(BaseException):
    """Ends a run before its last round, in which fast nodes would wait for the others."""


def buffers_in(objects, parameters):
    """Yield the address and the number of entries of each floating-point array or tensor."""
    torch = sys.modules.get('torch')
    tensors = (torch.Tensor, torch.nn.Parameter) if torch else ()
    while objects:  # the collector lists neither arrays nor containers that hold only arrays
        for item in objects:
            if type(item) is np.ndarray and item.dtype.kind == 'f':
                owner = item
                while type(owner.base) is np.ndarray:
                    owner = owner.base
                size = owner.nbytes // item.itemsize
                if item.itemsize < 8 or size % parameters == 0:  # other doubles are times
                    yield owner.ctypes.data, size
            elif type(item) in tensors and item.is_floating_point() and not item.is_sparse:
                storage = item.untyped_storage()
                yield storage.data_ptr(), storage.nbytes() // item.element_size()
        objects = [
            item
            for item in gc.get_referents(*objects)
            if type(item) in (np.ndarray, tuple, dict) and not gc.is_tracked(item)
        ]


def take_census(parameters):
    """Count what has been created within `without_collections`."""
    objects = gc.get_objects()
    fractions = [size / parameters for size in dict(buffers_in(objects, parameters)).values()]
    models = sum(fraction for fraction in fractions if fraction >= MIN_FRACTION)
    return Census(models, sum(type(item) is Vector for item in objects))


@contextmanager
def without_collections():
    """Treat a small model like a large one, whose run creates too few objects for a collection."""
    gc.collect()
    gc.freeze()  # hides the existing objects from the census
    gc.disable()
    try:
        with patch.multiple(backlog, SWEEP_BYTES=0, GARBAGE_BYTES=GARBAGE_BYTES):
            yield
    finally:
        gc.enable()


def censuses_after(rounds, scenario):
    """Return a census for each of *rounds* that *scenario* reaches, and abort it after the last."""
    censuses = {}
    round_done = Scoreboard.round_done

    def counted(board, *arguments, **options):
        round_done(board, *arguments, **options)
        if board.rounds in rounds:
            censuses[board.rounds] = take_census(len(board.learning.initial))
        if board.rounds == max(rounds):
            raise Measured

    with (
        without_collections(),
        patch.object(Scoreboard, 'round_done', counted),
        suppress(Measured),
        TemporaryDirectory() as out,
    ):
        bosphorus.run(scenario, out=out, progress=False, jobs=1, device='cpu')
    return censuses
