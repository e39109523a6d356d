"""The public items of a Python package, as pairs of a path and a fact."""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Coroutine, Iterator
from types import ModuleType, UnionType
from typing import Any, Literal, Protocol, Union, get_args, get_origin, get_type_hints, is_typeddict

Fact = tuple[str, str]
# The special methods that programs call, most of them through syntax.
SPECIAL = re.compile(r"__(init|call|a?enter|a?exit|a?iter|a?next)__")


def facts(package: ModuleType) -> Iterator[Fact]:
    """Describes what `__all__` names."""
    for name in package.__all__:
        path = f"{package.__name__}.{name}"
        item = getattr(package, name)
        if inspect.isclass(item):
            yield from _class(path, item, package)
        elif inspect.isfunction(item):
            yield from _function(path, item)
        elif get_origin(item) is Literal:
            yield from ((path, repr(value)) for value in get_args(item))
        else:
            yield path, _text(item)


def _class(path: str, item: Any, package: ModuleType) -> Iterator[Fact]:
    yield from ((path, f"is {base.__name__}") for base in item.__mro__[1:])
    if is_typeddict(item):
        yield from ((path, f"requires {key}") for key in item.__required_keys__)
    for name, hint in get_type_hints(item).items():
        if not name.startswith("_"):
            yield f"{path}.{name}", _text(hint)
    for base in item.__mro__:
        if _is_own(base, package) and not is_typeddict(base):
            assigned = re.findall(r"self\.([a-z]\w*)(?::.*)? = ", inspect.getsource(base))
            yield from ((f"{path}.{name}", "attribute") for name in assigned)
    for name, member in inspect.getmembers(item):
        if name.startswith("_") and not SPECIAL.fullmatch(name):
            continue
        if name == "__init__" and Protocol in item.__bases__:
            continue
        if isinstance(member, property):
            yield f"{path}.{name}", "attribute"
            yield f"{path}.{name}", _text(get_type_hints(member.fget)["return"])
        elif inspect.isfunction(member) and not _is_internal(member, package):
            yield from _function(f"{path}.{name}", member)


def _is_own(item: object, package: ModuleType) -> bool:
    return inspect.isclass(item) and item.__module__.startswith(package.__name__)


def _is_internal(function: Callable[..., object], package: ModuleType) -> bool:
    """Whether it needs a class that the package does not export, as the constructors of writers do."""
    hints = (hint for name, hint in get_type_hints(function).items() if name != "return")
    return any(_names_internal(hint, package) for hint in hints)


def _names_internal(hint: Any, package: ModuleType) -> bool:
    if _is_own(hint, package):
        return hint.__name__ not in package.__all__
    return any(_names_internal(inner, package) for inner in get_args(hint))


def _function(path: str, function: Callable[..., object]) -> Iterator[Fact]:
    hints = get_type_hints(function)
    yield path, _result(function, hints.get("return"))
    parameters = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
    for index, parameter in enumerate(parameters):
        hint = _text(hints[parameter.name])
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield path, f"{parameter.kind.description}: {hint}"
            continue
        if parameter.kind != parameter.POSITIONAL_ONLY:
            yield path, f"{parameter.name}: {hint}"
        if parameter.kind != parameter.KEYWORD_ONLY:
            yield path, f"argument {index} is {parameter.name}"
        if parameter.default is parameter.empty:
            yield path, f"requires {parameter.name}"


def _result(function: Callable[..., object], hint: Any) -> str:
    """A function that is marked as `async` and returns a coroutine of its own class does all that `async def` does."""
    # Before 3.12, mocks look for this mark, and `inspect` knows none.
    if not inspect.iscoroutinefunction(function) and not hasattr(function, "_is_coroutine"):
        return f"def -> {_text(hint)}"
    coroutines = [base for base in getattr(hint, "__orig_bases__", ()) if get_origin(base) is Coroutine]
    return f"async def -> {_text(get_args(coroutines[0])[-1] if coroutines else hint)}"


def _text(hint: Any) -> str:
    """A type, written alike by all versions of Python, and wherever its package defines it."""
    origin = get_origin(hint)
    if hint is None or hint is type(None):
        return "None"
    if isinstance(hint, list):
        return f"[{', '.join(map(_text, hint))}]"
    if origin in (Union, UnionType):
        return " or ".join(sorted(map(_text, get_args(hint))))
    if origin is Literal:
        # Its values are recorded with its alias, where they can grow.
        return "Literal"
    if origin is not None:
        return f"{origin.__name__}{_text(list(get_args(hint)))}"
    if inspect.isclass(hint):
        library = hint.__module__.partition(".")[0]
        return f"{library}.{hint.__name__}".removeprefix("builtins.")
    return repr(hint)
