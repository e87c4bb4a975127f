"""Generate the contact plans of the shipped studies: `python docs/_tools/contact_plans.py`."""

from collections.abc import Iterator
from itertools import combinations
from pathlib import Path

import numpy as np

SCENARIOS = Path(__file__).parents[2] / 'scenarios'

EARTH_RADIUS = 6371.0  # km
EARTH_GM = 398_600.4  # km^3/s^2
SIDEREAL_DAY = 86_164.0  # s
LIGHT = 299.792  # km/ms
# Latitude, longitude, Mb/s to a satellite, and ms to the server.
STATIONS = {
    'Svalbard': (78.2, 15.4, 16, 25),
    'Hawaii': (19.0, -155.7, 8, 80),
    'Perth': (-31.8, 115.9, 4, 140),
}


def periods(is_up: np.ndarray) -> Iterator[tuple[int, int]]:
    """Yield the first index of each run of true values, and the index after it."""
    edges = np.flatnonzero(np.diff(is_up, prepend=False, append=False)).tolist()
    yield from zip(edges[::2], edges[1::2], strict=True)


def constellation(planes: int, per_plane: int, hours: int) -> str:
    """Return the passes above 10 degrees of circular orbits at 550 km, inclined by 70 degrees."""
    step, radius, inclination = 10, EARTH_RADIUS + 550, np.radians(70)
    times = np.arange(0, 3600 * hours, step)
    sites = {}
    for name, (latitude, longitude, *_) in STATIONS.items():
        north, east = np.radians(latitude), np.radians(longitude) + 2 * np.pi * times / SIDEREAL_DAY
        sites[name] = np.cos(north) * np.exp(1j * east), np.sin(north)
    rows = []
    for number in range(planes * per_plane):
        plane, place = divmod(number, per_plane)
        angle = np.sqrt(EARTH_GM / radius**3) * times
        angle += 2 * np.pi * (place + plane / planes) / per_plane
        # The part of a direction that lies in the equator's plane is a complex number.
        flat = np.cos(angle) + 1j * np.sin(angle) * np.cos(inclination)
        flat *= np.exp(2j * np.pi * plane / planes)
        height = np.sin(angle) * np.sin(inclination)
        for name, (site_flat, site_height) in sites.items():
            cosine = (flat * site_flat.conj()).real + height * site_height
            distance = np.sqrt(radius**2 + EARTH_RADIUS**2 - 2 * radius * EARTH_RADIUS * cosine)
            is_visible = radius * cosine - EARTH_RADIUS > distance * np.sin(np.radians(10))
            for first, last in periods(is_visible):
                latency = distance[first:last].mean() / LIGHT
                values = step * first, step * last, STATIONS[name][2], f'{latency:.1f}'
                rows.append(','.join(map(str, (f'sat{number}', name, *values))))
    rows += [f'{name},ground,,,1000,{latency}' for name, (*_, latency) in STATIONS.items()]
    return '\n'.join(['from,to,start (s),end (s),rate (Mb/s),latency (ms)', *rows, ''])


def cars(count: int, minutes: int) -> str:
    """Return the encounters within 100 m of cars that drive straight on a torus of 3 km."""
    side, rng = 3000, np.random.default_rng(1)
    starts = rng.uniform(0, side, (count, 2))
    angles = rng.uniform(0, 2 * np.pi, count)
    velocities = 12 * np.c_[np.cos(angles), np.sin(angles)]  # m/s
    places = starts + velocities * np.arange(60 * minutes)[:, None, None]
    rows = []
    for one, other in combinations(range(count), 2):
        offsets = (places[:, one] - places[:, other] + side / 2) % side - side / 2
        rows += [(*period, one, other) for period in periods(np.hypot(*offsets.T) < 100)]
    lines = (','.join(map(str, row)) for row in sorted(rows))
    return '\n'.join(['start (s),end (s),from,to', *lines, ''])


if __name__ == '__main__':
    (SCENARIOS / 'federated/satellites.csv').write_text(constellation(3, 4, hours=48), 'utf-8')
    (SCENARIOS / 'methods/cached_dfl.csv').write_text(cars(20, minutes=60), 'utf-8')
