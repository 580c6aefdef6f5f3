"""Errors in the arguments of clients and clusters are short."""

import traceback

import pytest

import gdask
from gdask import tracebacks
from gdask._clusters import reloading


@pytest.mark.parametrize(("start", "arguments", "keywords", "kind"), [
    ("Client", (), {"n_worker": 2}, TypeError),
    ("Client", ("http://127.0.0.1:1/status",), {}, ValueError),
    ("Client", (), {"memory_limit": "lots"}, ValueError),
    ("Client", (), {"config": "missing.yaml"}, RuntimeError),
    ("Client", (), {"resources": "GPU=1"}, TypeError),
    ("LocalCluster", (), {"memory_limit": "lots"}, ValueError),
    ("Cluster", ("local",), {"n_worker": 2}, TypeError),
])
def test_mistake_has_few_frames(start, arguments, keywords, kind):
    with pytest.raises(kind) as caught:
        getattr(gdask, start)(*arguments, **keywords)
    assert "".join(traceback.format_exception(caught.value)).count('  File "') <= 3


def test_other_code_keeps_its_frames_and_causes():
    def preload():
        raise ValueError("mine")

    with pytest.raises(RuntimeError) as caught, tracebacks.shortened:
        try:
            preload()
        except ValueError as error:
            raise RuntimeError("failed to start") from error
    assert "in preload" in "".join(traceback.format_exception(caught.value))


def test_exception_that_the_program_handles_is_shown():
    with pytest.raises(TypeError) as caught:
        try:
            raise KeyError("the program's")
        except KeyError:
            gdask.Client(n_worker=2)
    assert "the program's" in "".join(traceback.format_exception(caught.value))


def test_reload_errors_are_not_edited():
    text = "a task failed with: rm --force x"
    assert reloading._with_keywords(text) == text + "\n  in Python, --force is reload(force=True)"
    assert reloading._with_keywords("it failed") == "it failed"
