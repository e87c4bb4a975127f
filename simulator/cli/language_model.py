"""`bosphorus words`, `bosphorus complete`: query the language model of a finished run."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from bosphorus.simulator.cli.options import RunsPath, with_plugins
from bosphorus.simulator.diagnostics.errors import DataError

if TYPE_CHECKING:
    from bosphorus.simulator.assembly.trained import Trained


RUN = RunsPath(file_okay=True)


@click.command()
@click.argument('run', type=RUN)
@click.argument('word', nargs=-1, required=True)
@click.option(
    '--count',
    type=click.IntRange(min=1),
    default=10,
    show_default=True,
    help='Number of words to show.',
)
@with_plugins
def words(run: Path, word: tuple[str, ...], count: int, plugins: tuple[Path, ...]) -> None:
    """Show the nearest neighbors of WORD in a run's word embeddings.

    To solve an analogy, pass three words A B C. The command then completes "A is to B as C is to
    ...".
    """
    from bosphorus.simulator.learning.scores.word_vectors import WordVectors

    if len(word) not in (1, 3):
        raise click.UsageError(
            f'Expected one word, or three words for an analogy, found {len(word)}.'
        )
    trained = _load_trained_model(run, plugins)
    vectors = WordVectors.of(trained.model, trained.parameters, trained.data.vocabulary)
    if len(word) == 1:
        neighbors = vectors.nearest(word[0], count)
    else:
        neighbors = vectors.analogy(word[0], word[1], word[2], count)
    for other, cosine in neighbors:
        click.echo(f'{cosine:6.3f}  {other}')


@click.command()
@click.argument('run', type=RUN)
@click.argument('text')
@click.option(
    '--tokens',
    type=click.IntRange(min=1),
    default=40,
    show_default=True,
    help='Number of tokens to generate.',
)
@with_plugins
def complete(run: Path, text: str, tokens: int, plugins: tuple[Path, ...]) -> None:
    """Complete TEXT using a run's trained language model.

    Decoding is greedy. Special tokens, such as the unknown-word token, are never generated.
    """
    import numpy as np

    from bosphorus.simulator.learning.data.corpus import MARKS, numbers_of, tokens_of
    from bosphorus.simulator.learning.scores.decoding import continue_prompt

    trained = _load_trained_model(run, plugins)
    options, vocabulary = trained.options, trained.data.vocabulary
    if trained.data.tokenizer:
        raise DataError(
            f'{run} uses a pretrained tokenizer, which this command does not support. Export the '
            'weights with `bosphorus export --weights`, and generate text with `transformers`.'
        )
    if not vocabulary:
        raise DataError(
            f'{run} was not trained on text. Use a run whose `learning.data` is a text dataset.'
        )
    prompt = tokens_of(text, options.get('unit', 'characters'), options.get('lower', True))
    start = np.array(numbers_of([prompt], vocabulary)[0], int)
    special_tokens = [number for number, token in enumerate(vocabulary) if token in MARKS]
    generated = continue_prompt(
        trained.model, trained.parameters, trained.data.task, start, tokens, special_tokens
    )
    separator = ' ' if options.get('unit') == 'words' else ''
    click.echo(separator.join(vocabulary[token] for token in generated))


def _load_trained_model(run: Path, plugins: Sequence[Path]) -> Trained:
    from bosphorus.simulator.assembly.trained import Trained
    from bosphorus.simulator.registry.plugins import use_plugins

    with use_plugins(plugins):
        return Trained.of(run, 0)
