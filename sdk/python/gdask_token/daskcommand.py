"""The `dask gdask` command.

The `dask` CLI imports all third-party commands at startup. This also loads the package into
`dask worker` and `dask spec`.
"""

from __future__ import annotations

import os

import click


@click.command("gdask", add_help_option=False, context_settings={"ignore_unknown_options": True})
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def main(arguments: tuple[str, ...]) -> None:
    """Run the gdask command with the given arguments."""
    from gdask import command

    path = command.find()
    os.execv(path, [path, *arguments])
