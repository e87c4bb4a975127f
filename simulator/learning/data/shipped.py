"""The bundled datasets. `SOURCES.md` lists their origins and licenses.

A fifth of each class is the test set, the same for every seed.
"""

from __future__ import annotations

from hashlib import sha256
from importlib.resources import files
from io import BytesIO
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.data.dataset import Dataset, dataset
from bosphorus.simulator.learning.data.default_split import using_regression_split


def digits(rng: np.random.Generator | None = None, *, shuffled: bool = False) -> Dataset:
    """Handwritten digits: 1,797 grayscale images of 8x8 pixels, scaled to [0, 1].

    Parameters
    ----------
    shuffled : bool
        Apply one random permutation to the pixels of all images. This keeps the information but
        destroys the spatial structure.

    References
    ----------
    .. [1] Alpaydin & Kaynak, "Optical Recognition of Handwritten Digits", UCI Machine Learning
       Repository, 1998, doi:10.24432/C50P49 (CC BY 4.0).

    Examples
    --------
    >>> data = digits()
    >>> data.task
    Task(inputs=(8, 8), outputs=10, labels=True)
    >>> len(data.train.inputs), len(data.test.inputs)
    (1442, 355)
    """
    inputs, targets, digest = _load_bundled('digits')
    if shuffled:
        order = (rng or np.random.default_rng(0)).permutation(inputs[0].size)
        inputs = inputs.reshape(len(inputs), -1)[:, order].reshape(inputs.shape)
    data = dataset('digits', inputs / 16, targets.astype(np.intp), sha256=digest)
    return data._replace(has_known_layout=True)


def iris(_rng: np.random.Generator | None = None) -> Dataset:
    """Iris: 150 flowers of 3 species, with 4 standardized measurements each.

    References
    ----------
    .. [1] Fisher, "The Use of Multiple Measurements in Taxonomic Problems", Annals of Eugenics
       7, 1936; UCI Machine Learning Repository, doi:10.24432/C56C76 (CC BY 4.0).
    """
    return _table('iris')


def wine(_rng: np.random.Generator | None = None) -> Dataset:
    """Wine: 178 wines of 3 cultivars, with 13 standardized chemical measurements each.

    References
    ----------
    .. [1] Aeberhard & Forina, "Wine", UCI Machine Learning Repository, 1992,
       doi:10.24432/C5PC7J (CC BY 4.0).
    """
    return _table('wine')


def breast_cancer(_rng: np.random.Generator | None = None) -> Dataset:
    """Breast Cancer Wisconsin: 569 malignant or benign tumors, with 30 standardized features.

    The features describe the cell nuclei.

    References
    ----------
    .. [1] Wolberg et al., "Breast Cancer Wisconsin (Diagnostic)", UCI Machine Learning
       Repository, 1993, doi:10.24432/C5DW2B (CC BY 4.0).
    """
    return _table('breast_cancer')


def diabetes(_rng: np.random.Generator | None = None) -> Dataset:
    """Diabetes: 442 patients with 10 measurements each, and disease progression as the target.

    The measurements are standardized, and the progression is measured after one year. This is a
    regression dataset, so it has no accuracy and cannot be partitioned by class.

    References
    ----------
    .. [1] Efron et al., "Least Angle Regression", Annals of Statistics 32, 2004.
    """
    return _table('diabetes')


def _table(name: str) -> Dataset:
    inputs, targets, digest = _load_bundled(name)
    has_classes = targets.dtype.kind in 'iu'
    converted = targets.astype(np.intp) if has_classes else targets[:, None]
    with using_regression_split('every_fifth'):  # its rows have no cycle
        return dataset(name, inputs, converted, sha256=digest, standardize=True)


def _load_bundled(name: str) -> tuple[NDArray[Any], NDArray[Any], str]:
    raw = files('bosphorus.simulator.learning.data').joinpath(f'{name}.npz').read_bytes()
    with np.load(BytesIO(raw)) as file:
        return file['inputs'], file['targets'], sha256(raw).hexdigest()
