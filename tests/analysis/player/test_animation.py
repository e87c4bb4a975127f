"""The animation for slides shows what the player does, within the time that was asked for."""

import weakref

import numpy as np
import pytest
from PIL import Image, ImageSequence

from bosphorus.analysis.figures.style import ACTIVITY_COLOURS, VARIANT_COLOURS
from bosphorus.analysis.groups import group
from bosphorus.analysis.player.animation import _Renderer, write_animation
from bosphorus.analysis.reading.load import load
from bosphorus.simulator.diagnostics.errors import RunFolderError


@pytest.fixture(scope='module')
def variants(study):
    return group(load(study).runs)[:2]


@pytest.fixture(scope='module')
def animation(variants, tmp_path_factory):
    return write_animation(variants, tmp_path_factory.mktemp('slides') / 'round.gif')


def share_of(colour, frame):
    """The share of a frame, legend aside, that has a colour."""
    pixels = np.asarray(frame.convert('RGB'), int)[:-36]
    wanted = [int(colour[place : place + 2], 16) for place in (1, 3, 5)]
    return (np.abs(pixels - wanted).max(axis=2) < 12).mean()


@pytest.mark.slow
def test_animation_lasts_five_seconds_per_round_and_loops(animation):
    with Image.open(animation) as picture:
        assert picture.info['loop'] == 0
        lasting = sum(frame.info['duration'] for frame in ImageSequence.Iterator(picture))
    assert lasting == 5000
    assert animation.stat().st_size < 400_000


def test_nodes_are_colored_by_activity(animation):
    with Image.open(animation) as picture:
        waiting = [share_of(ACTIVITY_COLOURS['wait'], f) for f in ImageSequence.Iterator(picture)]
    assert waiting[0] < 0.25 * max(waiting)  # all workers compute at first


def test_animation_can_show_part_of_a_run(variants, tmp_path):
    with pytest.raises(RunFolderError, match='ends at 1 ms'):
        write_animation(variants, tmp_path / 'a.gif', since=2e-3, until=1e-3)


def test_messages_without_a_switch_and_byzantine_nodes_are_drawn(small, tmp_path):
    run = small(tmp_path / 'a', byzantine={'workers': {'nodes': [1], 'attack': ['sign_flip']}})
    with Image.open(write_animation(group([run]), tmp_path / 'a.gif')) as picture:
        frames = [np.asarray(f.convert('RGB'), int) for f in ImageSequence.Iterator(picture)]
    assert max(abs(frames[20] - frames[0]).max(axis=2).ravel()) > 100  # something has moved
    assert share_of(VARIANT_COLOURS[1], Image.fromarray(frames[0].astype(np.uint8))) > 0


def test_frames_are_drawn_once_and_few_are_kept_in_full_color(small, tmp_path, monkeypatch):
    draw, frames, alive = _Renderer.frame, [], []

    def record(renderer, now):
        frames.append(weakref.ref(frame := draw(renderer, now)))
        alive.append(sum(earlier() is not None for earlier in frames))
        return frame

    monkeypatch.setattr(_Renderer, 'frame', record)
    write_animation(group([small(tmp_path / 'a')]), tmp_path / 'a.gif')
    assert len(frames) == 50
    assert max(alive) <= len(frames) / 5


def test_the_status_line_follows_the_time(animation):
    with Image.open(animation) as picture:
        frames = [np.asarray(frame.convert('L')) for frame in ImageSequence.Iterator(picture)]
    first, last = (
        frame[-54:-36, :400] < 128 for frame in (frames[0], frames[-1])
    )  # over the legend
    assert first.any()
    assert (first != last).any()
