"""Alternative spellings of options, components and values.

An alias is declared once, in the annotation of the option that it belongs to::

    @accepts_aliases
    def sgd(*, lr: Annotated[float, Alias('learning_rate')] = 0.1): ...

Scenarios read the annotation. The decorator is only needed for calls from Python.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import cache, wraps
from operator import attrgetter
from types import UnionType
from typing import TYPE_CHECKING, Annotated, Any, TypeVar, Union, cast, get_args, get_origin

if TYPE_CHECKING:
    from pydantic import GetCoreSchemaHandler, GetJsonSchemaHandler
    from pydantic_core import CoreSchema


Function = TypeVar('Function', bound=Callable[..., Any])


class Alias:
    """Alternative names for an option or a component.

    Parameters
    ----------
    *synonyms : str
        Names that are accepted besides the standard name.
    parts : tuple of str, optional
        For a list-valued option, names that set one element each, such as `beta1` and `beta2`.
    alternative : str, optional
        A key that can be set instead, such as `path` for `name`. An override of either key removes
        the other.

    Examples
    --------
    >>> Alias('learning_rate').names
    ('learning_rate',)
    """

    def __init__(self, *synonyms: str, parts: tuple[str, ...] = (), alternative: str = ''):
        self.parts = parts
        self.alternative = alternative
        self.names = synonyms

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Alias) and vars(self) == vars(other)

    def __hash__(self) -> int:
        return hash((self.names, self.parts))

    def __repr__(self) -> str:
        return f'Alias({", ".join(map(repr, (*self.names, *self.parts)))})'


class ValueAliases:
    """Alternative spellings for the values of a `Literal` option.

    Parameters
    ----------
    spellings : mapping of str to str
        The standard value for each alias, such as ``{'logistic': 'sigmoid'}``.
    """

    def __init__(self, spellings: Mapping[str, str]):
        self.spellings = dict(spellings)

    def standard(self, value: Any) -> Any:
        """Return the standard spelling of *value*, or *value* itself if it is not an alias."""
        return self.spellings.get(value, value) if isinstance(value, str) else value

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ValueAliases) and self.spellings == other.spellings

    def __hash__(self) -> int:
        return hash(frozenset(self.spellings))

    def __get_pydantic_core_schema__(
        self, source: Any, handler: GetCoreSchemaHandler
    ) -> CoreSchema:
        from pydantic_core import core_schema

        return core_schema.no_info_before_validator_function(self.standard, handler(source))

    def __get_pydantic_json_schema__(
        self, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        # Editors accept the aliases in a pattern, but do not suggest them.
        aliases = {'type': 'string', 'pattern': f'^({"|".join(self.spellings)})$'}
        return {'anyOf': [handler(schema), aliases]}


def alias_of(annotation: Any) -> Alias:
    """Return the `Alias` in a type annotation, or an empty one.

    If there are several, the outermost takes precedence.
    """
    return next((item for item in _metadata(annotation) if isinstance(item, Alias)), Alias())


def value_aliases_of(annotation: Any) -> ValueAliases | None:
    """Return the value aliases that an annotation declares, if any."""
    return next((item for item in _metadata(annotation) if isinstance(item, ValueAliases)), None)


def _metadata(annotation: Any) -> Iterator[Any]:
    if get_origin(annotation) is Annotated:
        inner, *metadata = get_args(annotation)
        yield from reversed(metadata)
        yield from _metadata(inner)
    elif get_origin(annotation) in (Union, UnionType):
        for alternative in get_args(annotation):
            yield from _metadata(alternative)


class Spellings:
    """A lookup table from aliases to standard keys, such as the option names of a component.

    A standard key takes precedence over an alias of the same name.

    Parameters
    ----------
    annotations : mapping of str to type
        The annotation of each key.
    defaults : mapping of str to value, optional
        Defaults of the keys; they supply the list elements that are not set.
    fallback : callable, optional
        ``key -> standard key or None``, consulted for keys that match no declaration.

    Examples
    --------
    >>> Spellings({'lr': Annotated[float, Alias('eta')]}).standardize({'eta': 0.1})
    {'lr': 0.1}
    """

    def __init__(
        self,
        annotations: Mapping[str, Any],
        defaults: Mapping[str, Any] | None = None,
        fallback: Callable[[str], str | None] | None = None,
    ):
        self.aliases = {key: alias_of(annotation) for key, annotation in annotations.items()}
        self._defaults = defaults or {}
        self._fallback = fallback
        self._standard = {name: key for key, alias in self.aliases.items() for name in alias.names}
        self.parts = {
            part: (key, index)
            for key, alias in self.aliases.items()
            for index, part in enumerate(alias.parts)
            if part not in self.aliases
        }
        self.alternatives = {
            alias.alternative: key for key, alias in self.aliases.items() if alias.alternative
        }

    def displaced_by(self, keys: Collection[str], unset: Collection[str] = ()) -> set[str]:
        """Return the other keys whose values an override of *keys* replaces.

        Those of them that it sets to null, *unset*, leave their alternatives alone.
        """
        chosen = set(keys).difference(unset)
        return {
            *(part for part, (whole, _) in self.parts.items() if whole in keys),
            *(other for other, key in self.alternatives.items() if key in chosen),
            *(key for other, key in self.alternatives.items() if other in chosen),
        }

    def standard(self, key: str) -> str:
        """Return the standard spelling of *key*, or *key* itself if it is not an alias."""
        if key in self.aliases:
            return key
        return self._standard.get(key) or (self._fallback and self._fallback(key)) or key

    def rename(self, data: Mapping[str, Any]) -> dict[str, Any]:
        """Return a copy of *data* in which aliases are replaced by standard keys.

        The order is preserved. A second alias of the same key is left unchanged, so that the
        caller can report it.
        """
        renamed: dict[str, Any] = {}
        for key, value in data.items():
            standard = self.standard(key)
            is_duplicate = standard in data or standard in renamed
            renamed[key if is_duplicate else standard] = value
        return renamed

    def standardize(self, data: Mapping[str, Any]) -> dict[str, Any]:
        """Return a copy of *data* with standard keys, merging options that set one list element.

        For example, `beta1` and `beta2` are merged into one option whose value is a two-element
        list.
        """
        renamed = self.rename(data)
        for part, (key, index) in self.parts.items():
            if part in renamed and key not in data:
                renamed.setdefault(key, list(self._defaults[key]))[index] = renamed.pop(part)
        return renamed

    def duplicated(self, key: str) -> str | None:
        """Return the standard key for which *key* is an alias, or None if it is not an alias.

        An alias that remains after `standardize` duplicates its standard key.
        """
        standard = self.parts[key][0] if key in self.parts else self.standard(key)
        return standard if standard != key else None


def accepts_aliases(function: Function) -> Function:
    """Let Python callers use the aliases declared in the annotations of a function or class.

    Apply it outside any decorator that inspects keyword arguments. Instances of a decorated class
    also expose each attribute under its aliases, read-only.

    Examples
    --------
    >>> @accepts_aliases
    ... def sgd(*, lr: Annotated[float, Alias('learning_rate')] = 0.1):
    ...     return lr
    >>> sgd(learning_rate=0.5)
    0.5
    """
    if isinstance(function, type):
        return cast('Function', _aliased_class(function))
    translate = _translator(function)
    if not inspect.isfunction(function):
        return cast('Function', _aliased_object(function, translate))

    @wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        args, kwargs = translate(args, kwargs)
        return function(*args, **kwargs)

    return cast('Function', wrapper)


_Translator = Callable[[tuple[Any, ...], dict[str, Any]], tuple[tuple[Any, ...], dict[str, Any]]]


def _translator(function: Callable[..., Any]) -> _Translator:
    """Return a function that converts aliases to standard names in the arguments of *function*."""

    def translate(
        args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> tuple[tuple[Any, ...], dict[str, Any]]:
        spellings, values = declarations()
        if not kwargs.keys() <= spellings.aliases.keys():
            kwargs = spellings.standardize(kwargs)
            for key in kwargs:
                if standard := spellings.duplicated(key):
                    raise TypeError(
                        f'{function.__name__}() got both {key!r} and {standard!r}, which are '
                        'names for the same option. Pass only one of them.'
                    )
        for position, key, aliases in values:
            if key in kwargs:
                kwargs[key] = aliases.standard(kwargs[key])
            elif position < len(args):
                args = (*args[:position], aliases.standard(args[position]), *args[position + 1 :])
        return args, kwargs

    declarations = cache(lambda: _declarations(function))
    return translate


def _declarations(
    function: Callable[..., Any],
) -> tuple[Spellings, list[tuple[int, str, ValueAliases]]]:
    """Collect the aliases that the annotations of *function* declare.

    Return the aliases of its parameter names, and a (position, name, value aliases) tuple per
    parameter whose values have aliases.
    """
    parameters = inspect.signature(function).parameters
    source = inspect.unwrap(function)
    namespace = getattr(source, '__globals__', None) or vars(sys.modules[source.__module__])
    annotations = {
        key: _evaluate_annotation(item.annotation, namespace) for key, item in parameters.items()
    }
    values = [
        (sys.maxsize if item.kind is item.KEYWORD_ONLY else position, key, aliases)
        for position, (key, item) in enumerate(parameters.items())
        if (aliases := value_aliases_of(annotations[key]))
    ]
    return Spellings(annotations, {key: item.default for key, item in parameters.items()}), values


def _evaluate_annotation(annotation: Any, namespace: dict[str, Any]) -> Any:
    annotation = getattr(annotation, '__forward_arg__', annotation)  # fields of a NamedTuple
    if not isinstance(annotation, str):
        return annotation
    try:
        return eval(annotation, namespace)  # noqa: S307 - as inspect.signature(eval_str=True) does
    except NameError:  # imported for type checkers only, so it declares no alias
        return None


def _aliased_class(cls: Any) -> Any:
    spellings = _declarations(cls)[0]
    translate = _translator(cls)
    constructor = '__new__' if issubclass(cls, tuple) else '__init__'
    original = getattr(cls, constructor)

    @wraps(original)
    def construct(self: Any, *args: Any, **kwargs: Any) -> Any:
        args, kwargs = translate(args, kwargs)
        return original(self, *args, **kwargs)

    setattr(cls, constructor, construct)
    for key, alias in spellings.aliases.items():
        for name in alias.names:
            if name not in spellings.aliases and not hasattr(cls, name):
                setattr(cls, name, property(attrgetter(key)))
    return cls


def _aliased_object(instance: Any, translate: _Translator) -> Any:
    """Make a callable object accept aliases, while preserving its attributes and base class."""
    base = type(instance)

    def call(self: Any, *args: Any, **kwargs: Any) -> Any:
        args, kwargs = translate(args, kwargs)
        return base.__call__(self, *args, **kwargs)

    instance.__class__ = type(base.__name__, (base,), {'__call__': call})
    return instance
