"""Dataset types and loaders.

Every loader takes a random generator, but only synthetic datasets use it.
"""

from simulator.learning.data.dataset import Dataset, Samples
from simulator.learning.data.splits import with_validation

__all__ = ['Dataset', 'Samples', 'with_validation']
