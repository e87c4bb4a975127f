"""Read and record which runs a model depends on, for privacy accounting."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from bosphorus.simulator.assembly.model_files import MODEL, find_model_file
from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.keys.schema import Learning as Section
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.recording.identity import file_digest
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.training.basics.privacy_ledger import PrivacyLedger, Stage


def build_ledger(section: Section | None, seed: int, learning: Learning | None) -> PrivacyLedger:
    """Build a run's ledger from the runs behind its initial checkpoint and its teacher."""
    if section is None or learning is None:
        return PrivacyLedger()
    paths = (section.start, section.distillation.teacher if section.distillation else None)
    files = [find_model_file(Path(path), seed) for path in paths if path is not None]
    earlier = dict.fromkeys(stage for file in files for stage in _stages_behind(file))
    own = Stage(learning.data.name, learning.data.sha256)
    return PrivacyLedger(own, [*earlier], [*_unprotected_uses(section, learning)])


def lineage_notes(ledger: PrivacyLedger) -> dict[str, Any]:
    """Return the manifest keys from which later runs continue *ledger*."""
    if not ledger.earlier and not ledger.is_private:
        return {}
    return {'lineage': [asdict(stage) for stage in (*ledger.earlier, ledger.own)]}


def _stages_behind(file: Path) -> list[Stage]:
    """Return the runs that the checkpoint *file* depends on, ending with the one that saved it."""
    unknown = Stage(model=file_digest(file).hex())
    try:
        manifest = read_manifest(file.parent) if file.name == MODEL else {}
        stages = [Stage(**stage) for stage in manifest.get('lineage') or ()]
    except (RunFolderError, TypeError):
        return [unknown]
    if not stages:
        stages = [unknown] if manifest.get('start') else []  # an earlier release kept no lineage
        stages += [Stage(name, sha256) for name, sha256 in (manifest.get('data') or {}).items()]
    return [*stages[:-1], replace(stages[-1], model=unknown.model)] if stages else [unknown]


def _unprotected_uses(section: Section, learning: Learning) -> Iterator[str]:
    validation = section.validation
    if validation is not None and (validation.keep == 'best' or validation.patience):
        yield 'the validation samples that select the stored model (`learning.validation`)'
    if section.data.options.get('standardize'):
        yield 'the mean and standard deviation of the data (`standardize`)'
    if learning.data.vocabulary:
        yield 'the vocabulary that is stored with the model'
