"""The minimum versions in `pyproject.toml` exclude releases that are known not to work."""

import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement


@pytest.mark.parametrize(
    ('extra', 'package', 'unusable', 'usable'),
    [
        (None, 'pooch', '1.8.0', '1.8.1'),  # downloads have no timeout
        ('torch', 'torch', '2.2.2', '2.3.0'),  # built for NumPy 1
        ('transformers', 'torch', '2.5.1', '2.6.0'),  # transformers 5.27 disables it
        ('mlflow', 'sqlalchemy', '2.0.99', '2.1.0'),  # paths in URIs are not decoded
    ],
)
def test_requirements_exclude_unusable_versions(extra, package, unusable, usable):
    file = Path(__file__).parents[2] / 'pyproject.toml'
    project = tomllib.loads(file.read_text('utf-8'))['project']
    lines = project['optional-dependencies'][extra] if extra else project['dependencies']
    [allowed] = [item.specifier for item in map(Requirement, lines) if item.name == package]
    assert unusable not in allowed
    assert usable in allowed
