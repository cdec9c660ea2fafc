"""Reads docstrings from source files. A compiled module has none, and Python keeps none for constants and members."""

import ast
import enum
import itertools
import re
import textwrap
from collections.abc import Iterator

from tools.project import REPOSITORY


def read_source(module: str) -> str:
    """Return the source of a module of the product, by its dotted name."""
    name = module.replace(".", "/")
    candidates = itertools.product(
        ("client", "operator", "replica", "server-common"), (f"{name}.py", f"{name}/__init__.py")
    )
    (path,) = (path for root, file in candidates if (path := REPOSITORY / root / file).exists())
    return path.read_text()


def _parse(module: str, class_name: str) -> ast.Module | ast.ClassDef:
    tree = ast.parse(read_source(module))
    classes = {node.name: node for node in tree.body if isinstance(node, ast.ClassDef)}
    return classes[class_name] if class_name else tree


def read_section(module: str, title: str, *, class_name: str = "") -> list[tuple[str, str]]:
    """Return the entries `term: text` below the line `TITLE:` in the docstring of a module or of its class."""
    docstring = ast.get_docstring(_parse(module, class_name)) or ""
    _, rest = docstring.split(f"\n{title}:\n")
    section = textwrap.dedent(rest.partition("\n\n")[0])
    entries = (line.partition(": ") for line in re.sub(r"\n +", " ", section).splitlines())
    return [(term, text) for term, _, text in entries]


def read_constants(module: str, *, class_name: str = "") -> dict[str, str]:
    """Return the docstring that follows each assignment in a module or in one of its classes, by the assigned name."""
    docstrings = {}
    for pair in itertools.pairwise(_parse(module, class_name).body):
        match pair:
            case (
                ast.Assign(targets=[ast.Name(name)]) | ast.AnnAssign(target=ast.Name(name)),
                ast.Expr(ast.Constant(str(text))),
            ):
                docstrings[name] = " ".join(text.split())
            case _:
                pass
    return docstrings


def describe_members(members: type[enum.Enum]) -> Iterator[tuple[object, str]]:
    """Yield the value and the docstring of each member. Raises `KeyError` for a member without a docstring."""
    docstrings = read_constants(members.__module__, class_name=members.__name__)
    return ((member.value, docstrings[member.name]) for member in members)
