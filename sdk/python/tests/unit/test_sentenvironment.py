"""Tests of how a worker's Python process keeps the operator's modules apart from a client's."""

import json
import os
import sys

import pytest

from gdask_tasks import sentenvironment


@pytest.fixture
def sent(tmp_path, monkeypatch):
    for owner in "operator", "client":
        (tmp_path / owner).mkdir()
        for name in "shared_name", "gdask_base":
            (tmp_path / owner / f"{name}.py").write_text(f"OWNER = {owner!r}")

    described = {"path": [str(tmp_path / "client")], "own_path": [str(tmp_path / "operator")]}
    monkeypatch.setattr(os, "environ", {"GDASK_PYTHON_WORKER_ENVIRONMENT": "1f9", "GDASK_PYTHON_WORKER_SENT": json.dumps(described)})
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    monkeypatch.setattr(sentenvironment, "_finder", None)
    sentenvironment.apply()
    yield

    for name in "shared_name", "gdask_base":
        sys.modules.pop(name, None)


def test_operator_and_client_each_get_their_module(sent):
    with sentenvironment.operator_code():
        operators = __import__("shared_name")

    assert (operators.OWNER, __import__("shared_name").OWNER) == ("operator", "client")


def test_gdask_is_loaded_only_once(sent, monkeypatch):
    monkeypatch.setattr("gdask_tasks.sentcode.OWN_PACKAGES", {"gdask_base"})
    with sentenvironment.operator_code():
        base = __import__("gdask_base")

    assert __import__("gdask_base") is base
