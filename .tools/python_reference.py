"""Print the manual's Python reference, from the docstrings of the package gdask. It reads the source, so it needs no Dask."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

SOURCE = Path(__file__).parents[1] / "sdk" / "python"

INTRODUCTION = """<!-- Generated from docstrings by `make pages`. Do not edit. -->
# Python reference

This page covers the names that the package `gdask` adds or replaces. Every other name comes from
[`dask.distributed`](https://distributed.dask.org/en/stable/api.html).
For an introduction, see [Use gdask from Python](../start/dask.md)."""

Definition = ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef


def source_of(module: str) -> str:
    return (SOURCE / f"{module.replace('.', '/')}.py").read_text()


def statements(module: str) -> list[ast.stmt]:
    return ast.parse(source_of(module)).body


def public_names() -> dict[str, str]:
    """Return the module that defines each name."""
    assignments = (node for node in statements("gdask.__init__") if isinstance(node, ast.Assign))
    return dict(next(ast.literal_eval(node.value) for node in assignments if ast.unparse(node.targets[0]) == "_MODULES"))


def signature(node: Definition) -> str:
    """Return the parameters without their types, or "" for a property or a class that has no constructor of its own."""
    if isinstance(node, ast.ClassDef):
        return next((signature(item) for item in node.body if isinstance(item, ast.FunctionDef) and item.name == "__init__"), "")
    if any(ast.unparse(decorator).endswith("property") for decorator in node.decorator_list):
        return ""

    for argument in ast.walk(node.args):
        if isinstance(argument, ast.arg):
            argument.annotation = None
    return "(" + ast.unparse(node.args).removeprefix("self").lstrip(", /") + ")"


def markdown(node: Definition) -> str:
    """Return a docstring with its examples as code blocks, and its NumPy-style parameters as a list."""
    text = re.sub(r"(?m)^(?=>>> |\.\.\. )", "    ", ast.get_docstring(node) or "")
    text = re.sub(r"(?m)^([\w*]+):\n +", r"- `\1`: ", text)
    return re.sub(r"\n-{3,}\n", ":\n\n", text)


def attributes(node: ast.ClassDef, lines: list[str]) -> Iterator[str]:
    """Yield the annotated attributes of a class, with the comments on their lines."""
    for item in node.body:
        if isinstance(item, ast.AnnAssign) and not (name := ast.unparse(item.target)).startswith("_"):
            comment = lines[item.lineno - 1].partition("  # ")[2]
            comment = re.sub(r"noqa:.*|type: ignore.*?(# |$)", "", comment)
            yield f"- `{name}: {ast.unparse(item.annotation)}` {comment}".rstrip()


def describe(node: Definition, module: str) -> Iterator[str]:
    yield f"## {node.name}"
    yield f"`gdask.{node.name}{signature(node)}`"
    yield markdown(node)
    if not isinstance(node, ast.ClassDef):
        return

    if listed := "\n".join(attributes(node, source_of(module).splitlines())):
        yield listed
    yield from methods(node, node.name)


def methods(node: ast.ClassDef, owner: str) -> Iterator[str]:
    for item in node.body:
        if isinstance(item, Definition) and not item.name.startswith("_") and (text := markdown(item)):
            yield f"**`{owner}.{item.name}{signature(item)}`**: {text}"


def page() -> Iterator[str]:
    names = public_names()
    yield INTRODUCTION
    yield ", ".join(f"[`{name}`](#{name.lower()})" for name in names)

    for name, module in names.items():
        documented = [node for node in statements(module) if isinstance(node, Definition) and node.name == name and ast.get_docstring(node)]
        if not documented:
            raise SystemExit(f"{module}.{name} is public, but has no docstring; add one")
        yield from describe(documented[0], module)

    yield "## Methods of clusters"
    yield "`Cluster`, `LocalCluster` and `SubprocessCluster` have these methods and properties."
    for node in statements("gdask._clusterbase"):
        if isinstance(node, ast.ClassDef) and not node.name.startswith("_"):
            yield from methods(node, "cluster")


if __name__ == "__main__":
    print("\n\n".join(page()))
