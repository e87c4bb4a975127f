"""Execute runs on an existing Dask cluster.

The workers need the dependencies of Bosphorus, but not Bosphorus itself. `distribute` packs the
simulator's source and the plug-ins (`code_archive`), and each run (`job_archive`). Input files go
to the scheduler once (`input_upload`). On a worker, `remote_task` collects all three and passes the
run to a process (`run_job`) that serves one `session`. The run folder comes back as a zip file.

- Each thread's process loads the plug-ins once. It ends with the command, or after 20 s without a
  run. It does not inherit the `MALLOC_TRIM_THRESHOLD_=65536` of Dask's nanny, which would keep it
  from reusing memory.
- A worker keeps one copy of each input file in its `--local-directory` until the command ends.
- Errors, and the last 100 kB that a plug-in prints, reach the command's stderr when the run ends.
- A run that lost its worker restarts ahead of the runs that have not started. Its restarts on
  workers that were connected at the same time count as one, so that workers which retire in
  succession do not fail a short run.
- Without a connected worker, the command says so and waits for one.
"""

from bosphorus.simulator.remote.distribute import distribute

__all__ = ['distribute']
