"""The entry point of `python -m bosphorus`, which is equivalent to the `bosphorus` command."""

import sys
from pathlib import Path

if __name__ == '__main__':
    # `python -m` puts the working directory first on the path, where a user's files could shadow
    # our packages. The installed command does not, so remove it unless it is our own folder.
    if sys.path and Path(sys.path[0]) == Path.cwd() != Path(__file__).parents[1]:
        del sys.path[0]

    from bosphorus import _require_own_packages

    try:
        _require_own_packages()
    except ImportError as error:
        sys.stderr.write(f'error: {error}\n')
        sys.exit(2)

    from simulator.__main__ import main

    main()
