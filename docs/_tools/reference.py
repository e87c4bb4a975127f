"""Generate the reference pages from the code: `python docs/_tools/reference.py`.

The pages are plain Markdown and are committed. On the site, mkdocstrings renders the parts between
`mkdocstrings` comments instead, which adds type annotations and source code (see `hooks.py`).
"""

import inspect
import re
import runpy
import tomllib
from importlib import import_module
from pathlib import Path
from typing import get_args, get_origin

import click

import bosphorus
from bosphorus.analysis.compare import Comparing
from bosphorus.simulator.cli import lookup, main
from bosphorus.simulator.cli.citations import link_repeated_citations
from bosphorus.simulator.cli.markdown import GENERATED, docstring, inline, join, sections, table
from bosphorus.simulator.cli.pages import field_rows, index_page, kind_page, nested_models
from bosphorus.simulator.diagnostics.kinds import KINDS_BY_TOPIC
from bosphorus.simulator.keys.schema import ScenarioFile
from bosphorus.simulator.results.measures import CURVES, METRICS, SUMMARY_KEYS, standard_name
from bosphorus.simulator.results.traces import NOTES
from bosphorus.simulator.signatures.describe import describe_type
from bosphorus.simulator.training.basics.work import Work
from bosphorus.simulator.training.runtime.node import Node

REFERENCE = Path(__file__).parents[1] / 'reference'
GROUPS = tomllib.loads(Path(__file__).with_name('api_groups.toml').read_text('utf-8'))
# A category's list of links, which repeats the index and the site's table of contents.
CONTENTS = re.compile(r'^(\[`\w+`\]\(#\w+\)(, )?)+\n\n', re.MULTILINE)
# A paper is cited with its method, not with a dataset or partition that it used.
CITED_FIRST = ('protocols', 'training', 'aggregation', 'gossip_aggregation', 'attacks', 'models')
QUANTITY_TYPE = re.compile(r"\b(time|rate|size|speed) such as '[^']*'(?!, or)")
# The other sections' summaries only restate the description of their key.
SECTIONS_WITH_SUMMARY = {
    'stop',
    'cluster.link',
    'cluster.scale',
    'evaluate',
    'parallelism',
    'compare',
    'compare.tolerance',
    'search',
    'adversary',
    'record.messages',
    'record',
}
OVERRIDDEN_SECTIONS = {
    'cluster.overrides.links.NAME': 'cluster.link',
    'cluster.overrides.devices.NAME': 'cluster.device',
}


def pages():
    """Return the text of each generated page, by its path inside docs/reference."""
    result = {
        'scenario.md': link_units(scenario_page(), ''),
        'cli.md': cli_page(),
        'python.md': python_page(),
        'plugin.md': plugin_page(),
        'node.md': node_page(),
        'keys.md': keys_page(),
        'warnings.md': warnings_page(),
    }
    categories = lookup.categories()
    del categories['all_reduces']  # they are on the page of collectives
    result['components/README.md'] = index_page(categories)
    texts = {}
    for category in categories:
        text = kind_page(category, lookup.components(category))
        text = CONTENTS.sub('', text, count=1)
        texts[category] = drop_equal_examples(link_equal_option_lists(text))
    for category, text in link_citations(texts).items():
        result[f'components/{category}.md'] = link_units(link_studies(text), '../')
    return result


def link_equal_option_lists(text):
    """Refer to an earlier component that accepts the same long list of shared options."""
    lines, first_component, component = [], {}, ''
    for line in text.split('\n'):
        if line.startswith('## '):
            component = line.removeprefix('## ')
        is_long_list = line.startswith('[Shared options]') and line.count(',') >= 5
        first = first_component.setdefault(line, component) if is_long_list else component
        link = f'[Shared options](#shared-options): those of [`{first}`](#{first}).'
        lines.append(line if first == component else link)
    return '\n'.join(lines)


def drop_equal_examples(text):
    """Remove each example that differs from an earlier one only in the component's name."""
    blocks, examples, component = [], set(), ''
    for block in text.split('\n\n'):
        if block.startswith('## '):
            component = block.removeprefix('## ')
        example = block.replace(f'{{{component}:', '{:')
        if example not in examples:
            blocks.append(block)
        if block.startswith('In a scenario:'):
            examples.add(example)
    return '\n\n'.join(blocks)


def link_citations(texts):
    """Cite each paper in full on one component page, and link to it from the others."""
    bodies = {}
    for category in dict.fromkeys([*CITED_FIRST, *texts]):
        for body in re.split(r'(?m)^(?=## )', texts[category]):
            heading = body.partition('\n')[0].removeprefix('## ')
            bodies[f'{category}.md#{heading}'] = body
    linked = dict.fromkeys(texts, '')
    for place, body in link_repeated_citations(bodies).items():
        linked[place.partition('.')[0]] += re.sub(r'\(#(?=\w+\.md#)', '(', body)
    return linked


def link_units(text, folder):
    """Link the type of each quantity to the table of units, in place of an example."""
    return QUANTITY_TYPE.sub(rf'[\1]({folder}names.md#units)', text)


def link_studies(text):
    """Turn the names of reproduced papers on a component page into links to their scenarios."""
    return re.sub(r'`(papers/\w+)`', r'[`\1`](../../../scenarios/\1.yaml)', text)


def generated_files():
    """Return the generated pages that are on disk, by their path inside docs/reference."""
    files = {file.relative_to(REFERENCE).as_posix(): file for file in REFERENCE.rglob('*.md')}
    return {name: file for name, file in files.items() if GENERATED in file.read_text('utf-8')}


def page(title, *blocks):
    """Return a page with the notice that it is generated."""
    text = join([f'# {title}', GENERATED, *blocks]) + '\n'
    # `docstring` escapes all asterisks, also those of bold text.
    return re.sub(r'(?<= )\\\*\\\*(\w[^*\n]*\w)\\\*\\\*', r'**\1**', text)


def warnings_page():
    """Return the page that lists every kind of warning."""
    blocks = [
        'Each warning has a kind. Programs should test the kind, because the wording may change. '
        "It is the `kind` of a `BosphorusWarning`, and is listed in `warning_kinds` of a run's "
        '[summary](run-folder.md#warnings). '
        'Plug-ins can pass their own kinds to `warn`.',
        'A study prints each warning once, with the numbers of the first run that has it. It '
        'does not recommend error feedback for a compressor that another variant runs with it. '
        'Nor does it report a setting as unused if it acts elsewhere in the sweep of its variant. '
        'Each summary keeps all warnings of its run.',
    ]
    for topic, kinds in KINDS_BY_TOPIC.items():
        rows = [(f'`{name}`', *kind) for name, kind in kinds.items()]
        blocks += [f'## {topic}', table(('Kind', 'Meaning', 'What to do'), rows)]
    return page('Warnings', *blocks)


def keys_page():
    """Return the page that lists every metric, curve and optional key of a run."""
    units = {'share': 'fraction', 'number': '', 'bus_bandwidth': 'bytes/s'}
    metrics = [
        (
            metric_names(name, measure),
            units.get(measure.kind, measure.kind),
            measure.best,
            inline(measure.meaning),
        )
        for name, measure in METRICS.items()
    ]
    others = {key: text for key, text in SUMMARY_KEYS.items() if standard_name(key) not in METRICS}
    return page(
        'Result keys',
        'These are the built-in names in a [run folder](run-folder.md). Most depend on the '
        'scenario, and plug-ins can add their own.',
        '## Metrics',
        'Each [metric](metrics.md) works in `compare.by`. It is a key of `summary.json`, unless '
        'it is stored under another name or derived when the run is read.',
        table(('Metric', 'Unit', 'Best', 'Meaning'), metrics),
        '## Other keys of the summary',
        key_table(others),
        '## Curves',
        'These are the names in the table [`metrics`](run-folder.md#metrics). An asterisk stands '
        'for a layer or a number.',
        key_table({name: curve.meaning for name, curve in CURVES.items()}),
        '## Optional keys of the manifest',
        key_table(NOTES),
    )


def metric_names(name, measure):
    """Return the name of a metric, and how it is stored."""
    if measure.is_derived:
        return f'`{name}` (derived)'
    return f'`{name}` (stored as `{measure.column}`)' if measure.column else f'`{name}`'


def key_table(meanings):
    """Return an alphabetical table of keys and their meanings."""
    return table(
        ('Key', 'Meaning'), [(f'`{key}`', inline(meanings[key])) for key in sorted(meanings)]
    )


def scenario_page():
    """Return the page that lists every key of a scenario file."""
    introduction = (
        'A scenario is a YAML file or a Python dict with these keys. Unknown keys are errors. '
        'A key whose type links to a category of [components](components/README.md) takes a name, '
        'or a mapping from the name to its options. An empty default means that the key is not set.'
    )
    return page('Scenario keys', introduction, *section_blocks(ScenarioFile, '', {}))


def section_blocks(model, path, seen):
    """Yield a section's table, then those of its subsections. *seen* has their first paths."""
    rows = field_rows(model, folder='components/')
    children = []
    for name, field in model.model_fields.items():
        key = field.alias or name
        for child in nested_models(field.annotation):
            is_mapping = dict in map(get_origin, [field.annotation, *get_args(field.annotation)])
            child_path = f'{path}.{key}'.lstrip('.') + ('.NAME' if is_mapping else '')
            if child not in seen:
                seen[child] = child_path
                children.append(child)
            link = f'[section](#{seen[child].replace(".", "").lower()})'
            label, _, default, description = rows[key]
            kind = f'mapping of names to {link}' if is_mapping else link
            rows[key] = label, kind, default, description
    yield f'{"###" if "." in path else "##"} {path or "Top level"}'
    text = docstring(model.__doc__, skip=['Attributes', 'Parameters', 'Examples'])
    yield text if path in SECTIONS_WITH_SUMMARY else text.partition('\n\n')[2]
    if path in OVERRIDDEN_SECTIONS:
        original = OVERRIDDEN_SECTIONS[path]
        [section] = [section for section in seen if seen[section] == original]
        labels = [rows.pop(key)[0] for key in field_rows(section) if key in rows]
        yield f'Keys as in [`{original}`](#{original.replace(".", "")}): {", ".join(labels)}.'
    yield table(('Key', 'Type', 'Default', 'Description'), rows.values())
    for child in children:
        yield from section_blocks(child, seen[child], seen)


def cli_page():
    """Return the page with the help of every command."""
    root = click.Context(main, info_name='bosphorus')
    commands = {name: main.get_command(root, name) for name in main.list_commands(root)}
    blocks = [
        '`python -m bosphorus` is the same as `bosphorus`. Every command accepts `-h` or `--help`, '
        'and `bosphorus --version` prints the version.',
        ', '.join(f'[`{name}`](#{name})' for name in commands),
    ]
    run_options = option_rows(click.Context(commands['run']))
    for name, command in commands.items():
        context = click.Context(command, info_name=name, parent=root)
        blocks += command_blocks(context, [] if name == 'run' else run_options)
    return page('Command line', *blocks)


def option_rows(context):
    """Return the flags and the help of each option of a command."""
    records = [parameter.get_help_record(context) for parameter in context.command.params]
    # arguments have no help of their own; the command's help describes them
    return [(f'`{flags}`', inline(text)) for flags, text in filter(None, records) if text]


def command_blocks(context, run_options):
    """Yield the usage, help and options of a command, then those of its subcommands."""
    command = context.command
    usage = ' '.join([context.command_path, *command.collect_usage_pieces(context)])
    options = option_rows(context)
    yield f'## {context.command_path.removeprefix("bosphorus ")}'
    yield f'```text\n{usage}\n```'
    yield docstring(command.help)
    yield table(('Option', 'Description'), [row for row in options if row not in run_options])
    if shared := [row[0] for row in options if row in run_options]:
        yield f'Options as in [`run`](#run): {", ".join(shared)}.'
    for name, child in getattr(command, 'commands', {}).items():
        yield from command_blocks(click.Context(child, info_name=name, parent=context), run_options)


def python_page():
    """Return the page for the `bosphorus` package."""
    blocks = [
        'Import everything from `bosphorus`. The [Python guide](../guides/python.md) has examples, '
        'and [`bosphorus.plugin`](plugin.md) has the building blocks for custom components.',
        *object_blocks('##', 'run', bosphorus.run),
        *object_blocks('##', 'load', bosphorus.load),
        *object_blocks('##', 'current_round', bosphorus.current_round),
        *object_blocks('##', 'EvaluationEvent', bosphorus.EvaluationEvent),
    ]
    for owner, variable in ((bosphorus.Results, 'results'), (Comparing, 'comparison')):
        blocks += [f'## {owner.__name__}', docstring(owner.__doc__)]
        for name, member in members(owner):
            blocks += object_blocks('###', f'{variable}.{name}', member)
    errors = [
        (f'`{name}`', inline(sections(value.__doc__)['']))
        for name in bosphorus.__all__
        if isinstance(value := getattr(bosphorus, name), type) and issubclass(value, Exception)
    ]
    blocks += ['## Errors and warnings', table(('Class', 'Description'), errors)]
    return page('Python API', *blocks)


def plugin_page():
    """Return the page for `bosphorus.plugin`."""
    values = {name: getattr(bosphorus.plugin, name) for name in bosphorus.plugin.__all__}
    titles = {name: name for name, value in values.items() if inspect.isfunction(value)}
    titles |= {name: f'{name} class' for name, value in values.items() if isinstance(value, type)}
    blocks = [
        'Import these names from `bosphorus.plugin`. Most plug-ins need only a few of them:',
        essential_links('plugin', titles),
        'In a signature, `**common` stands for the fields of [`Properties`](#properties-class).',
        'The [guides and templates](../guides/extending.md) have examples.',
    ]
    for job, names in GROUPS['plugin'].items():
        blocks.append(f'## {job}')
        for name in names.split():
            blocks += plugin_blocks(name, values[name])
    aliases = [
        (f'`{name}`', inline(alias_description(name))) for name in sorted(values.keys() - titles)
    ]
    blocks += ['## Types for options', table(('Name', 'Description'), aliases)]
    return page('Plug-in API', *blocks)


def plugin_blocks(name, value):
    """Return the section of a function, or of a class with its members."""
    if value is Node:
        return ['### Node class', 'See [Node](node.md).']
    if name in lookup.components('optimizers'):
        return optimizer_blocks(name, value)
    if not isinstance(value, type):
        return object_blocks('###', name, value)
    blocks = [f'### {name} class', class_signature(name, value), class_description(value)]
    for member_name, member in members(value):
        if member_name not in GROUPS['runtime_only'].get(name, '').split():
            blocks += object_blocks('####', f'{name}.{member_name}', member)
    return blocks


def optimizer_blocks(name, function):
    """Return the section of a built-in optimizer, with a link in place of its options."""
    link = f'Return the [`{name}`](components/optimizers.md#{name}) component as an `Optimizer`.'
    return [f'### {name}', signature(name, function), link]


def essential_links(subject, titles):
    """Return links to the essential names, after checking that each name has a section."""
    if unmatched := titles.keys() ^ set(' '.join(GROUPS[subject].values()).split()):
        raise ValueError(f'Add or remove {sorted(unmatched)} in [{subject}] of api_groups.toml.')

    def link(name):
        return f'[`{name}`](#{titles[name].replace(".", "").replace(" ", "-").lower()})'

    return ', '.join(map(link, GROUPS['essentials'][subject].split()))


def class_signature(name, owner):
    """Return the signature of a class, with `**common` for the fields that all properties have."""
    if '__init__' in GROUPS['runtime_only'].get(name, '').split():
        return ''
    base = bosphorus.plugin.Properties
    if owner is base or not issubclass(owner, base):
        return signature(name, owner)
    common = inspect.signature(base).parameters
    return signature(name, owner, omit=common).replace(')\n```', ', **common)\n```')


def class_description(owner):
    """Return the docstring of a class, with a link in place of options that scenarios also set."""
    if owner is not bosphorus.plugin.RoundOptions:
        return docstring(owner.__doc__, skip=['Examples'])
    link = 'Its fields are among the [shared options](components/training.md#shared-options).'
    return join([docstring(owner.__doc__, skip=['Parameters']), link])


def alias_description(name):
    """Return the docstring below the definition of a type alias, or else describe the type."""
    module = bosphorus.plugin._MODULES[name]  # noqa: SLF001
    source = inspect.getsource(import_module(module))
    match = re.search(rf'^{name}\b.*\n"""((?s:.*?))"""', source, re.MULTILINE)
    return match[1] if match else f'A {describe_type(getattr(bosphorus.plugin, name))}.'


def node_page():
    """Return the page for the object that algorithms are written against."""
    public = dict(members(Node))
    blocks = [
        docstring(Node.__doc__),
        'Most algorithms need only these members:',
        essential_links('node', {name: f'node.{name}' for name in public}),
    ]
    for job, names in GROUPS['node'].items():
        blocks.append(f'## {job}')
        for name in names.split():
            blocks += object_blocks('###', f'node.{name}', public[name])
    blocks += ['## Canceling', *object_blocks('###', 'work.cancel', Work.cancel)]
    return page('Node', *blocks)


def members(owner):
    """Return the documented public methods and properties of a class, without former names."""
    found = {}
    for base in owner.__mro__:
        if base.__module__.partition('.')[0] == 'bosphorus':
            for name, member in vars(base).items():
                function = getattr(member, 'fget', None) or getattr(member, 'func', None)
                function = function or getattr(member, '__func__', member)
                if inspect.isfunction(function) and function.__doc__ and function.__name__ == name:
                    found.setdefault(name, member)
    return [(name, member) for name, member in found.items() if not name.startswith('_')]


def object_blocks(level, name, value):
    """Return the heading, signature and docstring of a function, method or property."""
    function = getattr(value, '__func__', value)
    if not callable(function):
        return [f'{level} {name}', docstring(value.__doc__)]
    return [
        f'{level} {name}',
        signature(name, function),
        f'<!-- mkdocstrings: {function.__module__}.{function.__qualname__} -->',
        docstring(function.__doc__, skip=['Examples']),
        '<!-- /mkdocstrings -->',
    ]


def signature(name, function, omit=()):
    """Return a code block that shows how to call *function*, without type annotations."""
    parameters = [
        parameter.replace(annotation=parameter.empty, default=plain_default(parameter))
        for parameter in inspect.signature(function).parameters.values()
        if parameter.name not in ('self', 'cls', *omit)
    ]
    return f'```python\n{name}{inspect.Signature(parameters)}\n```'.replace('=Ellipsis', '=...')


def plain_default(parameter):
    """Return a parameter's default, or an ellipsis if its repr is not a stable literal."""
    default = parameter.default
    is_literal = default is None or isinstance(default, int | float | str) or repr(default) == '()'
    return default if is_literal or default is parameter.empty else ...


def write():
    """Write the pages and the counts of sources, and remove pages that no longer exist."""
    current = pages()
    for name, file in generated_files().items():
        if name not in current:
            file.unlink()
    for name, text in current.items():
        (REFERENCE / name).parent.mkdir(parents=True, exist_ok=True)
        (REFERENCE / name).write_text(text, encoding='utf-8', newline='\n')
    sources = runpy.run_path(str(Path(__file__).with_name('sources.py')))
    sources['PAGE'].write_text(sources['validation_page'](), encoding='utf-8', newline='\n')


if __name__ == '__main__':
    write()
