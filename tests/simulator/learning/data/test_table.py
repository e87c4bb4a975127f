import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning import Task
from bosphorus.simulator.registry import DATA

HEADER = 'size, colour, kind\n'
ROWS = ''.join(
    f'{n}.5, {"red" if n % 3 else "blue"}, {"cat" if n % 2 else "dog"}\n' for n in range(20)
)


@pytest.fixture
def load(tmp_path):
    def load_text(text, target='kind', **options):
        path = tmp_path / 'table.csv'
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        return DATA['csv'](path=str(path), target=target, standardize=False, **options)

    return load_text


def test_text_becomes_classes_and_one_hot_inputs(load):
    data = load(HEADER + ROWS)
    assert data.task == Task((3,), 2, True)
    size, blue, red = data.train.inputs.T
    assert (red == (np.floor(size) % 3 > 0)).all()
    assert (blue + red == 1).all()
    assert (data.train.targets == (size % 2 < 1)).all()  # cat, dog


def test_integer_targets_are_classes_by_default(load):
    text = 'x,y\n' + ''.join(f'{n % 7},{10 * (n % 2)}\n' for n in range(20))
    assert set(load(text, 'y').train.targets) == {0, 1}
    values = load(text, 'y', kind='values')
    assert values.task == Task((1,), 1, False)
    assert set(values.train.targets.ravel()) == {0.0, 10.0}


def test_real_targets_give_a_regression_task(load):
    assert not load(HEADER + ROWS, 'size').task.labels


def test_columns_can_be_dropped(load):
    assert load(HEADER + ROWS, drop=['colour']).task.inputs == (1,)


def test_rows_with_missing_values_can_be_dropped(load):
    data = load(HEADER + ROWS + '?, red, cat\n99, , cat\n98, red,\n', missing='drop')
    assert max(data.train.inputs[:, 0].max(), data.test.inputs[:, 0].max()) == 19.5


def test_missing_values_can_be_filled(load):
    data = load(HEADER + '?, NA, cat\n' + ROWS, missing='mean')
    assert data.train.inputs[0].tolist() == [10, 1, 0, 0]  # mean size; NA, blue, red


def test_quotes_separators_and_byte_order_marks_are_understood(load):
    text = '\ufeff"si;ze";kind\n' + ''.join(f'{n % 7};"{n % 2}"\n' for n in range(20))
    assert load(text, separator=';').task == Task((1,), 2, True)


def test_tables_are_standardized_by_default(tmp_path):
    path = tmp_path / 'table.csv'
    path.write_text(HEADER + ROWS)
    data = DATA['csv'](path=str(path), target='kind')
    assert data.train.inputs.std(axis=0) == pytest.approx(1)


def numbers(cells):
    """Return the text of a table with these cells of one column."""
    rows = [f'{cell},{row % 2}' for row, cell in enumerate(cells)]
    return '\n'.join(['size,kind', *rows])


@pytest.mark.parametrize('cell', ['-', 'inf', '1e999', '12 %', '1_000'])
def test_a_stray_or_infinite_cell_is_reported_and_not_made_a_category(load, cell):
    cells = [*map(str, range(30)), cell]
    with pytest.raises(
        DataError,
        match=rf"table.csv:32: .*'{cell}' in column 'size' is (not a number|infinite).* Correct",
    ):
        load(numbers(cells))
    assert load(numbers(cells), categories=['size']).task.inputs == (31,)


def test_codes_may_be_categories(load):
    data = load(numbers([10 * (row % 3) for row in range(30)]), categories=['size'])
    assert data.task.inputs == (3,)
    assert data.notes == ("Column 'size' is one-hot encoded with 3 categories.",)


@pytest.mark.parametrize(
    ('cells', 'options', 'first'),
    [
        (['"1,037,720"', '"987,650"'], {}, 1037720),
        (['"1037,72"', '"98,5"'], {}, 1037.72),
        (['"1.037,72"', '"98,5"'], {}, 1037.72),
        (['1 037.5', '98'], {}, 1037.5),
        (['"1,037"', '"2,098"'], {}, 1037),
        (['"1,037"', '"2,098"'], {'decimal': ','}, 1.037),
    ],
)
def test_common_number_formats_are_parsed(load, cells, options, first):
    data = load(numbers(cells * 10), **options)
    assert data.train.inputs[0, 0] == np.float32(first)


def test_semicolons_imply_decimal_commas_unless_the_numbers_contradict_it(load):
    head, rows = 'x;y;kind\n', [f'{n},5;1,25{n};{n % 2}' for n in range(20)]
    data = load(head + '\n'.join(rows))
    assert data.train.inputs[1].tolist() == [1.5, np.float32(1.251)]
    assert data.notes == ('The decimal separator is a comma.',)
    data = load((head + '\n'.join(rows)).replace(',', '.'))
    assert data.train.inputs[1].tolist() == [1.5, np.float32(1.251)]


@pytest.mark.parametrize(
    ('text', 'options', 'message'),
    [
        (HEADER + ROWS + '1, red\n', {}, r'table.csv:22: Expected 3 cells .* found 2'),
        (
            HEADER + ROWS + '?, red, cat\n',
            {},
            r":22: Column 'size' has a missing value .* Set `missing`",
        ),
        (HEADER + ROWS, {'target': 'knid'}, "Unknown column 'knid'. Did you mean 'kind'"),
        (HEADER + ROWS, {'drop': ['weight']}, "Unknown column 'weight'"),
        (HEADER + ROWS, {'drop': ['size', 'colour']}, 'No feature columns remain'),
        (HEADER + ROWS, {'kind': 'values'}, "column 'kind' contains text"),
        (HEADER, {}, 'Expected a header and at least one row'),
        ('', {}, 'Expected a header and at least one row'),
        ('a,a,kind\n1,2,3\n', {}, r"The column 'a' appears 2 times"),
        (b'kind\n\xe9\n\xc3\xa9', {}, r'table.csv:2: Cannot decode byte 5 \(0xe9\)\. Save'),
        (HEADER + ROWS.replace('cat', 'dog'), {}, 'at least two distinct target values'),
        (
            'x,kind\n' + ''.join(f't{n},{n % 2}\n' for n in range(200)),
            {'keep_ids': True},
            '200 distinct strings and looks like an id',
        ),
        (
            'x,kind\n' + '?,1\n' * 9 + '?,0\n' * 9,
            {'missing': 'mean'},
            "'x' is empty. Add it to `drop`.",
        ),
        ('x,kind\n?,1\n?,0\n', {'missing': 'drop'}, 'Every row has missing values'),
        ('x,kind\n1,?\n2,?\n', {'missing': 'mean'}, "target column 'kind' is empty"),
    ],
)
def test_invalid_tables_are_rejected(load, text, options, message):
    with pytest.raises(DataError, match=message):
        load(text, **options)
