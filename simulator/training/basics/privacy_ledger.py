"""The training runs behind a model, for privacy accounting across checkpoints."""

from __future__ import annotations

from dataclasses import dataclass, field, replace


@dataclass(frozen=True)
class Stage:
    """One run that a model depends on.

    Attributes
    ----------
    dataset, sha256 : str
        The name and hash of its dataset.
    model : str
        The hash of its checkpoint; empty in the run's own manifest.
    clients : str
        A hash of the assignment of samples to clients, if the run had privacy.
    noise : str
        Identifies the random streams of its noise and cohorts.
    rate, noise_multiplier, rounds
        The parameters of its sampled Gaussian mechanism. *rate* is None without a guarantee.
    """

    dataset: str = ''
    sha256: str = ''
    model: str = ''
    clients: str = ''
    noise: str = ''
    rate: float | None = None
    noise_multiplier: float = 0.0
    rounds: int = 0


@dataclass
class PrivacyLedger:
    """What a run and the runs before it have revealed about the training data.

    Attributes
    ----------
    own : Stage
        This run.
    earlier : list of Stage
        The runs behind `learning.start` and the teacher. A checkpoint of unknown origin is a stage
        without a dataset.
    unprotected : list of str
        Noun phrases for the uses of the clients' data that bypass the training algorithm.
    is_private : bool
        Whether this run adds noise, so that its checkpoint must hold nothing but the noisy model.
    """

    own: Stage = field(default_factory=Stage)
    earlier: list[Stage] = field(default_factory=list)
    unprotected: list[str] = field(default_factory=list)
    is_private: bool = False

    def spend(self, rate: float, noise_multiplier: float) -> None:
        """Record one round of the sampled Gaussian mechanism."""
        self.own = replace(
            self.own, rate=rate, noise_multiplier=noise_multiplier, rounds=self.own.rounds + 1
        )

    def on_same_data(self, stage: Stage) -> bool:
        """Return whether *stage* trained on this run's dataset, or on another version of it."""
        return stage.dataset == self.own.dataset or stage.sha256 == self.own.sha256
