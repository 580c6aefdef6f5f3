"""Tests that the command's Python processes understand the descriptions of earlier packages."""

import base64
import json
import pickle

import dask.config

from gdask_plugin import parentprogram


def test_a_description_in_the_environment_variable_is_applied(monkeypatch):
    section = base64.b64encode(pickle.dumps({"team": {"shape": (2, 3)}})).decode()
    described = {"files": {}, "path": ["/project"], "pythonpath": ["/project", None], "main": None, "config": [section]}
    monkeypatch.setenv(parentprogram.VARIABLE, json.dumps(described))
    monkeypatch.setitem(dask.config.config, "team", {})
    program = parentprogram.find.__wrapped__()
    program.take_config()
    assert (program.described["path"], dask.config.get("team.shape")) == (["/project"], (2, 3))
