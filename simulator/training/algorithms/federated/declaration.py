"""The `@federated` decorator, which defines an algorithm whose options are a dataclass."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from dataclasses import MISSING, fields
from typing import Any, TypeVar, get_type_hints

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.registry import SAMPLERS, TrainingProperties
from bosphorus.simulator.signatures.calls import defined_at
from bosphorus.simulator.signatures.docs import read_doc
from bosphorus.simulator.signatures.guard import warn_on_failure
from bosphorus.simulator.signatures.properties import yield_nothing
from bosphorus.simulator.training.algorithms.federated.client import client as default_client
from bosphorus.simulator.training.algorithms.federated.option_usage import (
    OptionUsage,
    builtin_base,
    is_builtin,
    warn_of_long_epochs,
)
from bosphorus.simulator.training.algorithms.federated.options import UNIFORM, ClientOptions
from bosphorus.simulator.training.algorithms.federated.privacy import budget_errors
from bosphorus.simulator.training.algorithms.federated.round_checks import (
    diagnose_rounds,
    warn_of_short_deadline,
)
from bosphorus.simulator.training.basics.options import MEAN
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.declaration.algorithm import Algorithm
from bosphorus.simulator.training.diagnoses.finished_run import FinishedRun
from bosphorus.simulator.training.runtime import Node, Steps
from bosphorus.simulator.training.runtime.execution.programs import Programs
from bosphorus.simulator.training.runtime.runtime import Runtime

Options = TypeVar('Options', bound=ClientOptions)
Program = Callable[[Node, Options], Steps]

USES = {'worker': ('receive', 'train', 'send'), 'server': ('receive', 'aggregate', 'apply', 'send')}
WITHOUT = {
    'weighted': 'Use `weighting: samples` or `weighting: uniform`.',
    'privacy': 'Differential privacy is available only in `fedavg`, `fedprox` and `ditto`.',
    'secure_aggregation': (
        'Secure aggregation is available only in `fedavg`, `fedprox` and `ditto`, whose one server '
        'needs only the mean update of a fixed cohort.'
    ),
}


# The values of options that an algorithm removes, where the field's default is a placeholder.
FIXED = {'sampling': UNIFORM, 'weighting': 'uniform'}
# The shared options that `defaults` and `validate` read, in case an algorithm removes them.
SHARED_DEFAULTS = {'aggregation': MEAN, 'local_steps': None, 'local_growth': 1.0}


class OptionsSchema:
    """The options that a dataclass declares, except those in *removed*.

    Attributes
    ----------
    names : list of str
        The fields that scenarios can set.
    fixed : dict
        The values of the removed fields that have no usable default.
    """

    def __init__(self, options_type: type[ClientOptions], removed: Collection[str]):
        _check_options_type(options_type)
        self._type = options_type
        self._removed = removed
        names = [field.name for field in fields(options_type)]
        self.names = [name for name in names if name not in removed]
        self.fixed = {name: FIXED[name] for name in names if name in removed and name in FIXED}

    def create(self, options: Mapping[str, Any]) -> ClientOptions:
        """Create the dataclass from all options of an algorithm, including the shared ones."""
        values: dict[str, Any] = self.fixed | {name: options[name] for name in self.names}
        return self._type(**values)

    def resolve(self, **options: Any) -> dict[str, Any]:
        """Return the defaults that depend on other options."""
        defaults = self.create(options).defaults(SHARED_DEFAULTS | options)
        if isinstance(defaults.get('sampling'), str):  # a plug-in's default, as a scenario names it
            defaults['sampling'] = SAMPLERS.read(defaults['sampling'])
        return {name: value for name, value in defaults.items() if name not in self._removed}

    def validate(self, **options: Any) -> None:
        """Raise a `ValueError` if options contradict each other."""
        instance = self.create(options)
        shared = SHARED_DEFAULTS | options
        instance.validate(shared)
        if not is_builtin(self._type):  # an override might not call `super()`
            builtin_base(self._type).validate(instance, shared)

    def signature(self) -> inspect.Signature:
        """Return a signature that has the options as keyword-only parameters."""
        hints = get_type_hints(self._type, include_extras=True)
        parameters = []
        for field in fields(self._type):
            if field.name not in self.names:
                continue
            hint = hints[field.name]
            default = field.default if field.default_factory is MISSING else field.default_factory()
            if inspect.isfunction(default) and is_builtin(default):
                default = MISSING  # `dataclass` took the method of that name for a default
            parameters.append(
                inspect.Parameter(
                    field.name,
                    inspect.Parameter.KEYWORD_ONLY,
                    default=inspect.Parameter.empty if default is MISSING else default,
                    annotation=hint | None if default is None else hint,
                )
            )
        return inspect.Signature(parameters)

    def document(self, program: Callable[..., Any]) -> str:
        """Return a program's docstring with a Parameters section that describes the options."""
        descriptions: dict[str, str] = {}
        for base in reversed(self._type.__mro__[:-1]):
            descriptions |= read_doc(base).parameters
        lines = [
            f'{name} : option\n    {text}'
            for name, text in descriptions.items()
            if name in self.names
        ]
        summary = inspect.cleandoc(program.__doc__ or '')
        return '\n'.join([summary, '', 'Parameters', '-' * 10, *lines])


def _check_options_type(options_type: Any) -> None:
    if not (isinstance(options_type, type) and issubclass(options_type, ClientOptions)):
        raise TypeError(
            '`@federated` expects `RoundOptions` or a subclass of it, found '
            f'`{getattr(options_type, "__name__", options_type)}`. Use `@federated(RoundOptions)`.'
        )
    names = {field.name for field in fields(options_type)}
    for name, _ in inspect.getmembers(builtin_base(options_type), inspect.isfunction):
        if name in names or not callable(getattr(options_type, name)):
            raise TypeError(
                f'The option `{name}` hides a method of `RoundOptions`. Rename the option.'
            )
    for base in options_type.__mro__:
        is_dataclass = '__dataclass_fields__' in vars(base)
        if issubclass(base, ClientOptions) and inspect.get_annotations(base) and not is_dataclass:
            raise TypeError(
                f'The fields of `{base.__name__}` are not options, because it is not a dataclass. '
                'Decorate it with `@dataclass(frozen=True, kw_only=True)`.'
            )
        if is_builtin(base):
            continue
        for field in fields(options_type):
            if field.name in vars(base) and field.name not in inspect.get_annotations(base):
                raise TypeError(
                    f'`{base.__name__}.{field.name}` has no type annotation, so it does not change '
                    "the option's default. Add one, or set the option in the scenario."
                )


class _FederatedAlgorithm(Algorithm):
    """An algorithm that checks after each run that its programs used the inherited options."""

    def check_run(self, runtime: Runtime) -> None:
        """Raise an error if the scenario sets an inherited option that the programs never used."""
        if (option_usage := runtime.programs.options['option_usage']) and runtime.board.rounds:
            updates = sum(task.outcome == 'used' for task in runtime.task_log.updates)
            option_usage.check(self.own, runtime.settings, runtime.usage, updates)
            warn_of_long_epochs(runtime.data.epoch_surplus())


def _with_module_calls(uses: Any) -> Any:
    """Add calls that concern the module to the standard ones. Any other *uses* replaces those."""
    if uses is None or isinstance(uses, Mapping):
        return uses
    calls = (uses,) if isinstance(uses, str) else tuple(uses)
    if not {*calls} <= {'step', 'call', 'forward', 'optimize'}:
        return calls
    return {**USES, 'worker': (*USES['worker'], *calls)}


def federated(
    options_type: type[Options],
    *,
    client: Program[Options] = default_client,
    edge: Program[Options] | None = None,
    sends: Sequence[str] = ('change',),
    without: Mapping[str, str] | None = None,
    **properties: Any,
) -> Callable[[Program[Options]], Algorithm]:
    """Create a federated algorithm from the decorated server program and a client program.

    Each program is a generator function that is called as ``program(node, options)``. A run fails
    if the scenario sets an inherited option that the programs never use. The algorithm rejects
    `privacy` and `secure_aggregation`, because it is not known what the server does with the
    updates.

    Parameters
    ----------
    options_type : type
        `RoundOptions`, or a dataclass that extends it. Its fields are the algorithm's options.
    client : generator function, optional
        The clients' program, which receives each ``'task'`` and replies with an ``'update'``. The
        default is FedAvg's client, which trains ``task.model`` and replies with its ``change``.
    edge : generator function, optional
        The program of the edge servers, which are all servers except the first.
    sends : tuple of str
        The names of the vectors in a client's update, which attacks can target.
    without : mapping of str to str, optional
        Inherited options that the algorithm does not support, each with a sentence that explains
        why. Scenarios that set them are rejected. Without `weighting`, weights are uniform.
    **properties
        Other arguments of `algorithm`, such as ``scored='personal'``. With ``uses='step'`` or
        ``uses='call'``, a scenario without a suitable PyTorch module is rejected before the run.

    Examples
    --------
    >>> from bosphorus.plugin import RoundOptions, Server, federated
    >>> @federated(RoundOptions)
    ... def my_fedavg(node, options):
    ...     server = Server(node, options)
    ...     for _ in node.rounds():
    ...         updates = yield server.collect(model=node.model)
    ...         if updates:
    ...             change = yield server.average(updates)
    ...             node.apply(change)
    """
    if isinstance(sends, str):
        raise TypeError(f'sends: Expected a tuple of names, found a string. Use `({sends!r},)`.')
    if not isinstance(without, Mapping | None):
        raise TypeError(
            "without: Expected a dict such as {'weighting': 'All clients have equal weight.'}, "
            f'found {without!r}.'
        )
    removed = dict(without or {})
    schema = OptionsSchema(options_type, removed)
    uses = _with_module_calls(properties.pop('uses', ()))
    own_diagnose = properties.pop('diagnose', yield_nothing)
    local_layers = properties.get('local_layers', TrainingProperties.local_layers)

    def diagnose(run: FinishedRun, /, **options: Any) -> Any:
        with warn_on_failure('diagnosis of the rounds'):
            diagnose_rounds(run)
        return own_diagnose(run, **options)

    diagnose.__module__ = getattr(own_diagnose, '__module__', '')  # shows whose hook has failed

    def decorate(server: Program[Options]) -> Algorithm:
        is_user_defined = not (is_builtin(server) and is_builtin(client))

        def check(info: RunInfo, /, **options: Any) -> Iterator[str]:
            yield from schema.create(options).problems(info)
            if not is_user_defined and not local_layers(**options):  # it sends the whole model
                warn_of_short_deadline(info, options)

        declared: dict[str, Any] = {
            'worker': _bind_options(client),
            'roles': {'edge': _bind_options(edge)} if edge else {},
            'counts': {'server': 1},
            'uses': uses,
            'vector_names': {'worker': ('update', *sends), 'server': ('task', *sends)},
            'defaults': {} if 'local_epochs' in removed else {'local_steps': None},
            'without': {name: why for name, why in WITHOUT.items() if name not in schema.names}
            | removed,
            'resolve': schema.resolve,
            'valid': schema.validate,
            'check': check,
            'check_epsilon': budget_errors,
            'diagnose': diagnose,
            'aggregated': lambda info, **options: schema.create(options).aggregated(info),
            'too_few': 'Increase `clients_per_round`.',
            'federated': True,
            'waits_for_all': lambda _, **options: (  # a user's program may read the clock
                not is_user_defined and schema.create(options).waits_for_all()
            ),
            'if_withheld': lambda **options: schema.create(options).if_withheld(),
            'tolerates_withheld': lambda info, **options: schema.create(options).tolerates_withheld(
                info
            ),
        } | properties
        layout = {
            field.name: declared.pop(field.name)
            for field in fields(Programs)
            if field.name in declared
        }
        main = _bind_options(server)

        def build(_: int = 0, **values: Any) -> Programs:
            values |= schema.fixed
            plain = options_type(**values)
            usage = OptionUsage(options_type, values) if is_user_defined else None
            options = {'options': usage.options if usage else plain, 'option_usage': usage}
            worker = layout['worker']
            programs = [
                *([worker] if callable(worker) else worker),
                *plain.background_programs(),
            ]
            return Programs(main, options=options, **(layout | {'worker': programs}))

        build.__signature__ = schema.signature()  # type: ignore[attr-defined]
        build.__wrapped__ = server  # type: ignore[attr-defined]
        build.__module__ = server.__module__
        build.__name__ = build.__qualname__ = server.__name__
        build.__doc__ = schema.document(server)
        roles = Programs(main, **layout)
        return _FederatedAlgorithm(
            build, [build], TrainingProperties(**declared), roles.calls, roles
        )

    return decorate


def _bind_options(program: Program[Options]) -> Callable[..., Steps]:
    """Wrap ``program(node, options)`` so that it takes the options by keyword."""
    name = getattr(program, '__name__', 'program')
    signature = inspect.signature(program)
    try:
        signature.bind('node', 'options')
    except TypeError:
        raise AlgorithmError(
            f'Expected a program with the parameters `(node, options)`, found `{name}{signature}`. '
            'Declare options as fields of a subclass of `RoundOptions`.',
            defined_at(program).removesuffix(': '),
        ) from None

    # The program's hash covers this closure, which must therefore not hold its file and line.
    def with_options(node: Node, *, options: Options) -> Steps:
        steps = program(node, options)
        if not isinstance(steps, Generator):
            raise AlgorithmError(
                f'The program `{name}` never yields. Add `yield` before each call that takes '
                'simulated time, as in `updates = yield server.collect(model=node.model)`.',
                defined_at(program).removesuffix(': '),
            )
        yield from steps

    with_options.__name__ = with_options.__qualname__ = name
    return with_options
