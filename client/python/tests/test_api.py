"""Programs rely on every public name of a release. api.txt lists them, each with the facts that must stay true.

At a release, run `DMALLOC_REWRITE=1 ./check.sh tests/test_api.py` to add the new ones.
"""

import ast
import dataclasses
import inspect
import os
import pathlib
import textwrap

import dmalloc
import dmalloc.arrays

PINNED = pathlib.Path(__file__).with_name("api.txt")


def signature(function):
    """Returns facts that still hold after an optional parameter is added at the end, or as keyword-only."""
    facts, required = [], []
    for position, p in enumerate(inspect.signature(function).parameters.values()):
        if p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD):
            facts.append("*" if p.kind is p.VAR_POSITIONAL else "**")
            continue
        where = "keyword" if p.kind is p.KEYWORD_ONLY else position
        default = "" if p.default is p.empty else "=object" if type(p.default) is object else f"={p.default!r}"
        facts.append(f"{where}:{'' if p.kind is p.POSITIONAL_ONLY else p.name}{default}".replace(" ", "_"))
        if p.default is p.empty:
            required.append(p.name)
    return [f"required:{len(required)}", *facts]


def attributes(cls):
    """Yields the public attributes that a class annotates, or that its methods assign to self."""
    definition = ast.parse(textwrap.dedent(inspect.getsource(cls))).body[0]
    for node in ast.walk(definition):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self":
            yield node.attr
        elif isinstance(node, ast.AnnAssign) and node in definition.body:
            yield node.target.id


def describe_class(name, cls):
    api = {name: [f"is:{base.__name__}" for base in cls.__mro__[1:-1] if base.__name__ not in ("ABC", "Generic")]}
    if issubclass(cls, tuple):  # programs unpack it, so even a new field would break them
        api[name].append(f"fields:{','.join(cls._fields)}")
        api[f"{name}.__new__"] = signature(cls)
    members = {}
    for base in reversed(cls.__mro__):
        if base.__module__.startswith("dmalloc"):
            api[name] += [f".{attribute}" for attribute in attributes(base) if not attribute.startswith("_")]
            members |= vars(base)
    if not issubclass(cls, Exception) and not dataclasses.is_dataclass(cls):
        members.pop("__init__", None)  # only the package creates such objects
    for member, value in members.items():
        value = getattr(value, "__func__", value)
        if inspect.isfunction(value):
            if value.__module__.startswith("dmalloc") and (member.endswith("__") or not member.startswith("_")):
                api[f"{name}.{member}"] = signature(value)
        elif not member.startswith("_"):
            api[name].append(f".{member}={value}" if isinstance(value, str) and value else f".{member}")
    return api


def describe():
    public = {name: getattr(dmalloc, name) for name in dmalloc.__all__} | {"arrays.Array": dmalloc.arrays.Array}
    api = {}
    for name, value in public.items():
        api |= describe_class(name, value) if inspect.isclass(value) else {name: signature(value)}
    return api


def test_released_api_remains():
    api = describe()
    pinned = [line.split() for line in PINNED.read_text().splitlines()]
    assert [name for name, *_ in pinned if name not in api] == [], "these released names were removed"
    assert [f"{name} {f}" for name, *facts in pinned for f in facts if f not in api[name]] == [], "these have changed"
    if os.environ.get("DMALLOC_REWRITE"):
        PINNED.write_text("".join(" ".join([name, *dict.fromkeys(api[name])]) + "\n" for name in sorted(api)))
    else:
        assert pinned
