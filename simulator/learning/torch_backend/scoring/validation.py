"""Take the loss and the accuracy of a `LightningModule` from its validation loop."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from bosphorus.simulator.learning.models.predictions import Pairs
from bosphorus.simulator.learning.task import NONE
from bosphorus.simulator.learning.torch_backend.basics.metric_forms import weighted_mean
from bosphorus.simulator.learning.torch_backend.lightning.layer_calls import LayerCalls
from bosphorus.simulator.learning.torch_backend.lightning.steps import validate
from bosphorus.simulator.learning.torch_backend.lightning.trainer import warn_about_hook
from bosphorus.simulator.learning.torch_backend.preparation.inputs import InputFormat
from bosphorus.simulator.learning.torch_backend.preparation.objective import Objective, logits_of
from bosphorus.simulator.learning.torch_backend.scoring.accuracy import Decision

_NAME = r'(val(id|idation)?[\W_])?{}([\W_](val(id|idation)?|epoch))?'
_LOSS = re.compile(_NAME.format('loss'), re.IGNORECASE)
_ACCURACY = re.compile(_NAME.format('(acc(uracy)?1?|top1)'), re.IGNORECASE)


class Validation:
    """One validation epoch, with the scores of the outputs that its steps have computed.

    Attributes
    ----------
    loss : float or None
        The logged loss.
    entropy : float
        The mean cross-entropy of the outputs.
    """

    def __init__(
        self,
        module: Any,
        batches: Iterable[tuple[Any, int]],
        forward: tuple[InputFormat, Objective],
        decision: Decision | None,
        pairs: Pairs | None = None,
    ):
        self._module = module
        self._inputs, self._objective = forward
        self._decision = decision
        self._pairs = pairs
        self._scores: list[tuple[int, float, int]] = []  # hits, cross-entropy and targets
        self._bypasses_step = False
        self._calls = LayerCalls()
        with self._calls.recording(module):
            logged = validate(module.trainer, batches, self._score_batch)
        self._logged = {name: value for name, (value, _) in logged.items()}
        self.loss = self._find(_LOSS)
        hits, entropies, counts = zip(*self._scores or [(0, 0.0, 0)], strict=True)
        self.entropy = weighted_mean(entropies, counts)
        self._counted = sum(hits) / sum(counts) if sum(counts) else math.nan

    def accuracy(self) -> float:
        """Return the accuracy of the outputs or, if they are unknown, the logged one or NaN.

        The outputs come first, because a logged accuracy may be a mean over classes.
        """
        counted, logged = self._counted, self._find(_ACCURACY)
        if not self._inputs.task.labels or self._is_confirmed():
            return counted
        if logged is not None and (self._bypasses_step or math.isnan(counted)):
            return logged / 100 if logged > 1 else logged
        if logged is not None:
            warn_about_hook(
                '`test_accuracy` compares the outputs of `forward` with the labels of the batch, '
                'and differs from the accuracy that `validation_step` logs. Let `forward` return '
                'the final scores, or rename the logged value if it is another metric.'
            )
        elif self._bypasses_step and self._scores:
            warn_about_hook(
                '`validation_step` does not call `forward` exactly once, so `test_accuracy` comes '
                'from `forward` on the unchanged inputs. Call it once, or log `val_acc`.'
            )
        return counted

    def _is_confirmed(self) -> bool:
        """Return whether a logged value shows that the step has scored the same outputs."""
        if self._scores and not math.isfinite(self.entropy):  # the model has diverged
            return True
        return any(
            math.isclose(value, score, rel_tol=1e-5)
            for value in self._logged.values()
            for score in (self._counted, 100 * self._counted, self.entropy)
        )

    def _find(self, pattern: re.Pattern[str]) -> float | None:
        names = filter(pattern.fullmatch, self._logged)
        name = max(names, key=lambda name: 'val' in name.lower(), default=None)
        return None if name is None else self._logged[name]

    def _score_batch(self, batch: Any, forward_results: list[Any]) -> None:
        in_step = self._calls.take()
        if self._decision is None:
            return
        with suppress(Exception):  # such as outputs for several crops per sample
            [outputs] = forward_results
            self._score(self._decision, outputs, batch[1])
            return
        with suppress(Exception):  # a hook or `collate` may give the batch another form
            self._score(self._decision, self._inputs.forward(self._module, batch[0]), batch[1])
        # A step often calls `self.model(x)`, just as `forward` does.
        self._bypasses_step |= not in_step.has_same_input(self._calls.take())

    def _score(self, decision: Decision, outputs: Any, labels: Any) -> None:
        logits = logits_of(outputs)
        labels = labels.long().masked_fill(labels == self._inputs.task.ignore_index, NONE)
        if labels.numel() == len(logits):
            labels = labels.flatten()
        entropy = float(self._objective(outputs, labels))  # if it fails, nothing is counted
        hits, count = decision.count_correct(logits, labels, self._pairs)
        self._scores.append((hits, entropy, count))
