"""Long vectors that stay on a GPU, and that NumPy's operators and functions compute with there.

The lazy graph passes a `DeviceArray` only to a function that `takes_device_arrays`, and only if no
other input is a NumPy array of the result's length. Any other function gets NumPy arrays, and so
returns one. Training returns its result where its model was. A run with a component that lacks the
mark therefore continues on the host after one download, instead of moving vectors back and forth.

The type of an array decides where it is computed, and so how it rounds. `DeviceMemory` may move its
values to the host meanwhile, which changes no result. A snapshot keeps the type.

To port a component, mark it, and remove the calls of `np.asarray` on its path. Rules and attacks
get their stacked inputs as `DeviceRows`. A NumPy function that these classes lack still works, but
downloads its arguments, so add the component to the tests of transfers.
"""

from bosphorus.simulator.device_arrays.array import DeviceArray, to_host
from bosphorus.simulator.device_arrays.marks import accepts_device_arrays, takes_device_arrays
from bosphorus.simulator.device_arrays.memory import DeviceMemory
from bosphorus.simulator.device_arrays.rows import DeviceRows

__all__ = [
    'DeviceArray',
    'DeviceMemory',
    'DeviceRows',
    'accepts_device_arrays',
    'takes_device_arrays',
    'to_host',
]
