"""A real Dask scheduler with worker processes, which listen on loopback only."""

from distributed import LocalCluster


def local_cluster(workers, **scheduler_options):
    """Return a cluster without a dashboard, whose workers have one thread each."""
    return LocalCluster(
        n_workers=workers,
        threads_per_worker=1,
        processes=True,
        host='127.0.0.1',
        dashboard_address=None,
        # Even without a dashboard, the scheduler serves HTTP, by default on all interfaces.
        scheduler_kwargs={'dashboard_address': '127.0.0.1:0', **scheduler_options},
        worker_dashboard_address=None,
        silence_logs=60,
    )
