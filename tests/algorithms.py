"""Lists of the registered training algorithms, so that a new one is tested without being named."""

from bosphorus.simulator.assembly.adversary import roles_of
from bosphorus.simulator.registry import KINDS


def read_properties(name):
    """Return the declared properties of an algorithm."""
    return KINDS.entry(name).properties


def read_defaults(name):
    """Return the algorithm with its default options, and its example for the required ones."""
    return KINDS.read({name: dict(read_properties(name).example)})


def count_servers(name):
    """Return 1 if the algorithm has a server role, and 0 otherwise."""
    return int('servers' in roles_of(read_defaults(name)))


def limit_inner_steps(name, steps):
    """Return the options that shorten the rounds of an algorithm with an inner loop."""
    option = read_properties(name).steps_option
    return {option: steps} if option else {}


def is_data_parallel(name):
    """Return whether several workers train whole models, each on its own data."""
    properties = read_properties(name)
    if not properties.learns or properties.timeless or properties.splits_model:
        return False
    roles = roles_of(read_defaults(name))
    is_baseline = properties.federated and 'servers' not in roles  # it exchanges nothing
    return bool(roles) and not is_baseline


DATA_PARALLEL = [name for name in KINDS if is_data_parallel(name)]
FEDERATED = [name for name in DATA_PARALLEL if read_properties(name).federated]
BASELINES = [name for name in KINDS if read_properties(name).federated and name not in FEDERATED]
NOT_FEDERATED = [name for name in DATA_PARALLEL if name not in FEDERATED]
