"""Execute runs on an existing Dask cluster.

The workers need the dependencies of Bosphorus, but not Bosphorus itself. `distribute` packs the
simulator's source and the plug-ins (`code_archive`), and each run with its input files
(`job_archive`). On a worker, `remote_task` unpacks them and passes the run to a process (`run_job`)
that serves one `session`. The run folder comes back as a zip file.
"""

from simulator.sweep.remote.distribute import distribute

__all__ = ['distribute']
