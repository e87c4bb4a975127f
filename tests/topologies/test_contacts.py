"""Reading an edge list with the columns `start` and `end`."""

import math

import pytest

from bosphorus.simulator.diagnostics.errors import TopologyError
from bosphorus.topologies.files import file

HEADER = 'from,to,start (s),end (s),rate (B/s)\n'


@pytest.fixture
def load(tmp_path):
    def load(text, **options):
        (tmp_path / 'plan.csv').write_text(text, 'utf-8')
        return file(path=str(tmp_path / 'plan.csv'), **options)

    return load


def periods(graph, source=0):
    """Return the start, the end and the rate of the contacts that leave a node."""
    contacts = graph.graph['contacts']
    return contacts[contacts['source'] == source][['start', 'end', 'bandwidth']].tolist()


@pytest.mark.parametrize(
    'text',
    [
        HEADER + 'a,b,0,60,8\na,b,3600,3630,8\n',
        HEADER + 'a,b,3600,3630,8\nb,a,0,60,8\n',
        HEADER
        + 'a,b,0,40,8\na,b,30,50,8\na,b,50,60,8\na,b,3600,3630,8\na,b,3600,3630,8\na,b,99,99,8',
        'start [min];end [min];from;to;bandwidth (b/s)\n0;1;a;b;64\n60;60,5;a;b;64\n',
        'FROM,TO,START\uff08S\uff09,end_seconds,rate (B/s)\na,b,0,60,8\na,b,3600,3630,8\n',
        'from,to,link start (s),link end (s),rate (B/s)\na,b,0,60,8\na,b,3600,3630,8\n',
        'from,to,access_start_s,accessEnd/s,rate (B/s)\na,b,0,60,8\na,b,3600,3630,8\n',
        'from,to,start in min,end_us,rate (B/s)\na,b,0,60e6,8\na,b,60,3630e6,8\n',
        'from,to,start_hr,end_at,rate (B/s)\na,b,0,60 s,8\na,b,1,3630 s,8\n',
        'source,target,start_s,end_s,data rate\na,b,0,1 min,8 B/s\na,b,1 h,3630,8 B/s\n',
        (
            'from,to,start,end,rate (B/s)\na,b,2025/03/01 23:30,2025-03-01 23:31,8\n'
            'a,b,2025-03-02T00:30:00,2025-03-02T00:30:30,8\n'
        ),
        (
            'from,to,AOS,LOS,rate (B/s)\na,b,2025-03-01T12:00Z,2025-03-01T14:01+02:00,8\n'
            'a,b,2025-03-01T13:00Z,2025-03-01T13:00:30Z,8\n'
        ),
        (
            'From,To,Start Time (UTCG),Stop Time (UTCG),Rate (B/s)\n'
            'a,b,1 Mar 2025 12:00:00.000,1 Mar 2025 12:01:00.000,8\n'
            'a,b,1 Mar 2025 13:00:00.000,1 Mar 2025 13:00:30.000,8\n'
        ),
    ],
)
def test_a_plan_is_the_same_however_it_is_written(load, text):
    graph = load(text)
    assert periods(graph, 0) == periods(graph, 1) == [(0, 60, 8), (3600, 3630, 8)]
    assert graph.edges[0, 1] == {'bandwidth': 8}


@pytest.mark.parametrize('column', ['loss', 'Loss (%)', 'stops', 'LOS', 'LoS (0/1)', 'start_x'])
def test_a_column_that_only_resembles_a_time_leaves_the_links_permanent(load, column):
    graph = load(f'from,to,latency (s),{column}\na,b,2,1\n')
    assert 'contacts' not in graph.graph
    assert graph.edges[0, 1] == {'latency': 2}


def test_a_column_of_losses_is_not_the_end_of_a_contact(load):
    graph = load(HEADER.replace('\n', ',loss\n') + 'a,b,0,60,8,0.01\n')
    assert periods(graph) == [(0, 60, 8)]


def test_a_row_for_the_opposite_direction_gives_that_direction_its_own_rate(load):
    graph = load(HEADER + 'a,b,0,30,8\nb,a,10,20,2\na,b,40,inf,4\n')
    assert periods(graph, 0) == [(0, 30, 8), (40, math.inf, 4)]
    assert periods(graph, 1) == [(0, 10, 8), (10, 20, 2), (20, 30, 8), (40, math.inf, 4)]


def test_a_row_without_times_is_always_up_and_the_server_can_be_named(load):
    graph = load(HEADER + 'hq,dish,,,9\nsat,dish,0,9,8\n', servers=['hq'], switches=['dish'])
    nodes = [(node['label'], node.get('role')) for node in graph.nodes.values()]
    assert nodes == [('sat', 'worker'), ('hq', 'server'), ('dish', None)]
    assert {*graph.graph['contacts']['source']} == {0, 2}


@pytest.mark.parametrize(
    ('text', 'error'),
    [
        (HEADER + 'a,b,0,9,8\na,b,5,12,4\n', ':3: .*overlaps the one in line 2.*`bandwidth`'),
        (HEADER + 'a,b,9,5,8\n', ':2: The contact ends 4 s before it starts'),
        (HEADER + 'a,b,-1,5,8\n', ':2: start: .*count from the start of the run'),
        (HEADER + 'a,b,0,9,8\na,b,10,,8\n', ':3: The `end` cell is empty'),
        (HEADER + 'a,b,0,9,8\nb,a,,,8\n', ':2: .*makes their link permanent'),
        (HEADER + 'a,b,1700000000,1700000060,8\n', 'timestamps'),
        (HEADER + 'a,b,0,9,8\na,b,2025-03-01,2025-03-02,8\n', ':3: Expected a number'),
        ('from,to,start,end\na,b,0,9\n', r':2: .*Name the column `start \(s\)`'),
        ('from,to,start_slot,end_slot\na,b,0,9\n', r':2: .*Name the column `start \(s\)`'),
        ('from,to,start_times,end_times\na,b,0,9\n', r':2: .*Name the column `start \(s\)`'),
        ('from,to,start,end\na,b,01/02/2025 10:00,01/02/2025 11:00\n', ':2: .*as a date such as'),
        ('from,to,start,end\na,b,2025-03-01T10:00Z,2025-03-01T11:00\n', 'with a time zone'),
        ('from,to,start (s),duration (s)\na,b,0,9\n', 'Add `end`'),
        ('from,to,start (s),end (s),stop (s)\na,b,0,9,9\n', 'Keep only one'),
        ('from,to,start (s),end (s),rate\na,b,0,9,8\n', r'`rate \(Mb/s\)`'),
        ('from,to,start (s),end (s),scale\na,b,0,9,2\n', 'cannot have a `scale`'),
        ('sat,station,start (s),end (s)\na,x,0,9\nb,x,5,9\n', 'source and target'),
        ('start (s),end (s),sat,station,rate (Mb/s)\n0,9,a,x,8\n9,20,b,x,8\n', 'source and target'),
    ],
)
def test_an_unclear_plan_is_rejected(load, text, error):
    with pytest.raises(TopologyError, match=error):
        load(text)


@pytest.mark.parametrize(
    ('options', 'error'),
    [
        ({'servers': ['grund']}, "Unknown node 'grund'.*ground"),
        ({'servers': ['ground'], 'switches': ['ground']}, 'is a switch'),
        ({'servers': ['ground'], 'workers': 2}, 'too few for 2 workers'),
    ],
)
def test_a_server_must_name_a_spare_host(load, options, error):
    with pytest.raises(TopologyError, match=error):
        load(HEADER + 'ground,sat,0,9,8\n', **options)
