"""Datasets by name: the lookup order, and downloads from a server on loopback."""

import bz2
import gc
import gzip
import hashlib
import json
import socket
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import numpy as np
import pytest
from click.testing import CliRunner

from bosphorus.simulator.assembly.datasets import load_dataset
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.learning.data import downloads, libsvm, shakespeare, standard
from bosphorus.simulator.registry import DATA
from tests.simulator.learning.data.standard_files import (
    CIFAR10,
    COLOR,
    GRAY,
    LABELS,
    PUBLISHED,
    mnist_files,
    write,
)

SCENARIO = """\
stop: {rounds: 1}
cluster: {topology: {star: {clients: 2, servers: 1}}}
learning: {data: mnist, model: linear, optimizer: sgd, batch_size: 4}
training: parameter_server
vary: {seed: [0, 1, 2]}
"""


@pytest.fixture(autouse=True)
def empty_machine(tmp_path, monkeypatch):
    """Hide the datasets of this machine, and those that earlier tests loaded."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('HOME', str(tmp_path / 'home'))
    monkeypatch.setenv('BOSPHORUS_CACHE', str(tmp_path / 'cache'))
    monkeypatch.delenv('BOSPHORUS_DATA', raising=False)
    monkeypatch.setattr(downloads, 'SYSTEM_ROOT', str(tmp_path / 'system'))
    monkeypatch.setattr('bosphorus.simulator.assembly.datasets._cache', {})
    monkeypatch.setattr(downloads, '_slow_failures', {})
    monkeypatch.setattr(downloads, 'RETRY_DELAYS', (0.0, 0.0, 0.0))


@pytest.fixture
def closed_url():
    with socket.socket() as unused:
        unused.bind(('127.0.0.1', 0))
        yield f'http://127.0.0.1:{unused.getsockname()[1]}'


@pytest.fixture
def server(monkeypatch, closed_url):
    """Serve the small files, and point every dataset to a dead mirror and then to this server."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            served.requests.append(self.path)
            served.user_agent = self.headers['User-Agent']
            if served.errors:
                if status := served.errors.pop(0):
                    self.send_response(status)
                    self.send_header('Retry-After', served.retry_after)
                    self.end_headers()
                return  # without a status, the connection is closed
            if self.path not in served.files:
                self.send_error(404)
                return
            raw = served.files[self.path]
            self.send_response(200)
            self.send_header('Content-Length', str(len(raw) + served.missing_bytes))
            self.end_headers()
            self.wfile.write(raw)

        def log_message(self, *_):
            pass

    def redirected(source):
        files = []
        for download in source.downloads:
            raw, path = PUBLISHED[source.name][download.name], f'/{source.name}/{download.name}'
            served.files[path] = raw
            algorithm = download.checksum.partition(':')[0]
            urls = closed_url + path, f'http://127.0.0.1:{served.server_port}{path}'
            checksum = f'{algorithm}:{hashlib.new(algorithm, raw).hexdigest()}'
            files.append(download._replace(urls=urls, checksum=checksum))
        return source._replace(downloads=tuple(files))

    with HTTPServer(('127.0.0.1', 0), Handler) as served:
        served.files, served.requests, served.missing_bytes = {}, [], 0
        served.errors, served.retry_after = [], '0'
        for name, source in standard.SOURCES.items():
            monkeypatch.setitem(standard.SOURCES, name, redirected(source))
        monkeypatch.setattr(shakespeare, 'SOURCE', redirected(shakespeare.SOURCE))
        monkeypatch.setenv('no_proxy', '127.0.0.1')
        monkeypatch.delenv('BOSPHORUS_OFFLINE')
        threading.Thread(target=served.serve_forever, args=[0.01], daemon=True).start()
        yield served
        served.shutdown()


def cached(tmp_path):
    return sorted(path.name for path in (tmp_path / 'cache').rglob('*') if path.is_file())


@pytest.mark.slow
@pytest.mark.parametrize('name', PUBLISHED)
def test_a_dataset_is_downloaded_once(name, server, tmp_path, capsys):
    first, second = DATA[name](), DATA[name]()
    assert first.sha256 == second.sha256
    assert len(server.requests) == len(PUBLISHED[name])
    assert cached(tmp_path) == sorted(PUBLISHED[name])
    assert f'Downloading {name}' in capsys.readouterr().err
    assert server.user_agent == 'Bosphorus'


@pytest.fixture
def collection(server, monkeypatch):
    """Serve small files in place of the LIBSVM collection."""
    raw = b'+1 1:1 \n-1 2:1 \n' * 10
    server.files |= {'/phishing': raw, '/a9a': raw, '/ijcnn1.bz2': bz2.compress(raw)}
    monkeypatch.setattr(libsvm, 'URL', f'http://127.0.0.1:{server.server_port}')
    return server


@pytest.mark.parametrize(
    ('name', 'file', 'features'), [('phishing', 'phishing', 68), ('ijcnn1', 'ijcnn1.bz2', 22)]
)
def test_a_libsvm_dataset_is_downloaded_once(name, file, features, collection, tmp_path):
    with collect_warnings() as warnings:
        first, second = DATA['libsvm'](name=name), DATA['libsvm'](name=name)
    assert (first.name, first.task.inputs, first.sha256) == (name, (features,), second.sha256)
    assert collection.requests == [f'/{file}']
    assert cached(tmp_path) == [file]
    assert 'samples, but the file contains 20. Replace' in warnings[0]


@pytest.mark.parametrize(('name', 'reason'), [('a9a', 'wrong checksum'), ('a1a', 'status 404')])
def test_a_failed_libsvm_download_leaves_no_file(name, reason, collection, tmp_path):
    with pytest.raises(DataError, match=f'{reason}.*download {libsvm.URL}/{name} '):
        DATA['libsvm'](name=name)
    assert not cached(tmp_path)


def test_a_terminal_gets_a_progress_bar(server, monkeypatch, capsys):
    monkeypatch.setenv('FORCE_COLOR', '1')
    monkeypatch.setenv('TERM', 'xterm')
    DATA['cifar10']()
    assert '━' in capsys.readouterr().err


@pytest.mark.parametrize('reason', ['wrong checksum', 'HTTP status 404', 'interrupted'])
def test_a_failed_download_leaves_nothing_and_can_be_repeated(reason, server, tmp_path):
    files = dict(server.files)
    if reason == 'interrupted':
        server.missing_bytes = 10
    else:
        server.files = dict.fromkeys(files, b'<html>') if reason == 'wrong checksum' else {}
    with pytest.raises(DataError, match=f'no connection; .*{reason}'):
        DATA['cifar10']()
    assert cached(tmp_path) == []
    server.files, server.missing_bytes = files, 0
    assert len(DATA['cifar10']().train.inputs) == 25


@pytest.mark.parametrize('errors', [[503], [500, 502, 504], [429], [None]])
def test_a_download_is_retried_after_a_temporary_error(errors, server):
    server.errors = list(errors)
    assert len(DATA['cifar10']().train.inputs) == 25
    assert len(server.requests) == len(errors) + 1


@pytest.mark.parametrize(('status', 'attempts'), [(503, 4), (404, 1), (403, 1)])
def test_only_temporary_errors_are_retried_and_not_forever(status, attempts, server, tmp_path):
    server.errors = [status] * 10
    with pytest.raises(DataError, match=f'HTTP status {status}'):
        DATA['cifar10']()
    assert len(server.requests) == attempts
    assert cached(tmp_path) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ('header', 'seconds'),
    [
        ('7', 7),
        ('86400', 30),
        ('soon', 0),
        ('Sun, 09 Sep 2001 01:47:00 GMT', 20),  # the three date formats of RFC 9110
        ('Sunday, 09-Sep-01 01:47:00 GMT', 20),
        ('Sun Sep  9 01:47:00 2001', 20),
        ('Sun, 09 Sep 2001 01:00:00 GMT', 0),
        ('Mon, 10 Sep 2001 01:00:00 GMT', 30),
        ('Sun, 99 Sep 2001 01:47:00 GMT', 0),
    ],
)
def test_a_retry_waits_as_long_as_the_server_asks(header, seconds, server, monkeypatch):
    waits = []
    monkeypatch.setattr(downloads.time, 'sleep', waits.append)
    monkeypatch.setattr(downloads.time, 'time', lambda: 1e9)  # 2001-09-09 01:46:40 UTC
    server.errors, server.retry_after = [503], header
    DATA['cifar10']()
    assert max(waits) == seconds


@pytest.mark.parametrize('errors', [[503], [None]])
def test_a_failed_attempt_closes_its_connection(errors, server, recwarn):
    gc.collect()  # the garbage of earlier tests
    recwarn.clear()
    server.errors = list(errors)
    DATA['cifar10']()
    gc.collect()
    assert [str(item.message) for item in recwarn if item.category is ResourceWarning] == []


def test_the_offline_error_says_which_files_to_put_where(server, tmp_path, monkeypatch):
    monkeypatch.setenv('BOSPHORUS_OFFLINE', '1')
    with pytest.raises(DataError) as error:
        DATA['mnist']()
    assert all(name in str(error.value) for name in PUBLISHED['mnist'])
    assert str(tmp_path / 'cache' / 'mnist') in str(error.value)
    write(tmp_path / 'cache' / 'mnist', PUBLISHED['mnist'])
    assert len(DATA['mnist']().test.inputs) == 10
    assert server.requests == []


def test_check_never_downloads_but_run_does(server, tmp_path):
    (tmp_path / 'a.yaml').write_text(SCENARIO)
    for flags in ([], ['--json']):
        checked = CliRunner().invoke(main, ['check', 'a.yaml', *flags])
        assert checked.exit_code == 0, checked.output
        assert 'downloaded by the first run (12 MB).' in checked.output
    assert server.requests == []
    from bosphorus.simulator.scenario import load

    assert len(load('a.yaml')) == 3
    assert len(server.requests) == 4
    assert '2,355' in CliRunner().invoke(main, ['check', 'a.yaml']).output


def test_a_sweep_does_not_repeat_a_slow_failure(server, tmp_path, monkeypatch):
    monkeypatch.setattr(downloads, 'SLOW_SECONDS', 0.0)
    (tmp_path / 'a.yaml').write_text(SCENARIO)
    server.files = {}
    result = CliRunner().invoke(main, ['run', 'a.yaml'])
    assert result.exit_code == 2
    assert 'download failed' in result.output
    assert len(server.requests) == 1


def test_folders_are_searched_in_order(tmp_path, monkeypatch):
    monkeypatch.setenv('BOSPHORUS_DATA', str(tmp_path / 'variable'))
    folders = [
        'cache/fashion_mnist',
        'system/fashion-mnist',
        'home/data/FashionMNIST/raw',
        'data/FashionMNIST/raw',
        'variable/fashion_mnist',
        'root',
        'root/FashionMNIST/raw',
    ]
    for rank, folder in enumerate(folders):
        labels = np.random.default_rng(rank).permutation(LABELS)
        write(tmp_path / folder, mnist_files(labels))
        with collect_warnings() as warnings:
            data = DATA['fashion_mnist'](root='root')
        assert data.train.targets.tolist() == labels[:20].tolist()
        assert not any('root' in text for text in warnings)


def test_compression_does_not_change_the_data_or_its_hash(tmp_path):
    plain = {name[:-3]: gzip.decompress(raw) for name, raw in PUBLISHED['mnist'].items()}
    with collect_warnings() as warnings:
        data = DATA['mnist'](root=write(tmp_path / 'plain', plain))
    assert data.sha256 == DATA['mnist'](root=write(tmp_path / 'gz', PUBLISHED['mnist'])).sha256
    assert np.array_equal(data.train.inputs, GRAY[:20] / np.float32(255))
    assert warnings == [
        'mnist: The files contain 20 training samples, but the published dataset has 60,000.'
    ]


def test_fashion_mnist_is_not_mistaken_for_mnist(tmp_path):
    labels = np.array([9, 0, 0, 3, 0, 2, 7, 2, 5, 5] * 3, np.uint8)
    with pytest.raises(DataError, match=': Expected mnist files, found fashion_mnist'):
        DATA['mnist'](root=write(tmp_path / 'root', mnist_files(labels)))


def test_emnist_is_upright_and_letters_start_at_zero(tmp_path):
    data = DATA['emnist'](split='letters', root=write(tmp_path / 'root', PUBLISHED['emnist']))
    assert np.array_equal(data.train.inputs[0], GRAY[0].T / np.float32(255))
    assert data.train.targets.tolist() == LABELS[:20].tolist()
    assert data.classes == ('a', 'b', 'c')


def test_cifar_loads_from_the_torchvision_layout(tmp_path):
    write(tmp_path / 'data' / 'cifar-10-batches-py', CIFAR10)
    assert np.array_equal(
        DATA['cifar10']().test.inputs, COLOR[25:].transpose(0, 2, 3, 1) / np.float32(255)
    )
    train = COLOR[:25].transpose(0, 2, 3, 1).astype(float)
    expected = (train - train.mean(axis=(0, 1, 2))) / train.std(axis=(0, 1, 2))
    np.testing.assert_allclose(DATA['cifar10'](normalize=True).train.inputs, expected, atol=1e-5)
    root = write(tmp_path / 'root', PUBLISHED['cifar100'])
    assert DATA['cifar100'](root=root, labels='coarse').task.outputs == 2


@pytest.mark.parametrize('name', ['cifar10', 'emnist', 'shakespeare'])
def test_a_truncated_archive_is_reported(name, tmp_path):
    halves = {file: raw[: len(raw) // 2] for file, raw in PUBLISHED[name].items()}
    with pytest.raises(DataError, match=r'archive is damaged .* Delete the archive'):
        DATA[name](root=write(tmp_path / 'root', halves))


def test_shakespeare_predicts_every_character_of_a_role(tmp_path):
    data = DATA['shakespeare'](length=8, root=write(tmp_path / 'root', PUBLISHED['shakespeare']))

    def decode(rows):
        return [''.join(data.vocabulary[token] for token in row if token >= 0) for row in rows]

    assert decode(data.train.inputs[:3]) == ['<start>To be, ', 'or not', '<start>O!']
    assert decode(data.train.targets[:3]) == ['To be, o', 'r not<end>', 'O!<end>']
    assert data.columns['role'].tolist() == ['HAMLET'] * 3 + ['LEAR'] * 2
    assert decode(data.test.targets) == ['Words.<end>']


def test_a_changed_pixel_in_a_cached_archive_is_detected(tmp_path):
    [(name, raw)] = PUBLISHED['cifar10'].items()
    stored = bytearray(gzip.compress(gzip.decompress(raw), compresslevel=0))
    stored[5000] ^= 128
    write(tmp_path / 'cache/cifar10', {name: stored})
    with pytest.raises(DataError, match=r'archive is damaged \(CRC check failed'):
        DATA['cifar10']()


@pytest.mark.slow
@pytest.mark.parametrize('name', ['mnist', 'emnist', 'cifar10', 'shakespeare'])
def test_a_flipped_bit_in_a_cached_file_is_harmless_or_detected(name, tmp_path):
    folder = tmp_path / 'cache' / name
    write(folder, PUBLISHED[name])
    expected = DATA[name]().sha256
    file, raw = next(iter(PUBLISHED[name].items()))
    errors = []
    for place in [*range(8), *range(8, len(raw), len(raw) // 20), *range(-120, 0, 3)]:
        damaged = bytearray(raw)
        damaged[place] ^= 1
        write(folder, {file: damaged})
        try:
            digest = DATA[name]().sha256
        except DataError as error:
            errors.append(str(error))
        else:
            assert digest == expected
    assert errors
    assert all(str(folder) in error for error in errors)


def test_a_standard_dataset_is_read_again_when_other_files_are_found(tmp_path):
    choice = DATA.choice('mnist')
    write(tmp_path / 'cache/mnist', mnist_files())
    first = load_dataset(choice, 0)
    assert load_dataset(choice, 0) is first
    write(tmp_path / 'cache/mnist', mnist_files(LABELS % 2))
    assert set(load_dataset(choice, 0).train.targets) == {0, 1}
    write(tmp_path / 'data/mnist', mnist_files())
    assert set(load_dataset(choice, 0).train.targets) == {0, 1, 2}


def test_a_run_is_repeated_when_the_files_of_its_standard_dataset_change(tmp_path):
    (tmp_path / 'mnist.yaml').write_text(SCENARIO.replace('[0, 1, 2]', '[0]'))

    def manifest():
        CliRunner().invoke(main, ['run', 'mnist.yaml', '--jobs', '1', '--no-report'])
        [file] = tmp_path.glob('runs/**/manifest.json')
        return json.loads(file.read_text()), file.with_name('summary.json').read_text()

    write(tmp_path / 'data/mnist', mnist_files())
    first, summary = manifest()
    assert manifest()[1] == summary
    write(tmp_path / 'data/mnist', mnist_files(LABELS % 2))
    assert manifest()[0]['data'] != first['data']


def test_shakespeare_says_what_to_install_before_it_downloads(server, monkeypatch):
    monkeypatch.setitem(sys.modules, 'h5py', None)
    with pytest.raises(DataError, match='pip install h5py'):
        DATA['shakespeare']()
    assert not server.requests
