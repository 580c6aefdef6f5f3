"""Tests of the messages that a client replays to a scheduler that has lost its state."""

import pytest
from distributed.protocol import Serialized

from gdask._session.outbox import OVERHEAD, Outbox

LIMIT = 100 * OVERHEAD


def graph(key, definition, size=0):
    task = {"key": key, "definition": definition, "run_spec": Serialized({}, [bytes(size)])}
    return {"op": "update-graph", "keys": [key], "gdask_tasks": [task]}


def replayed(messages, confirmed, redefined=()):
    """Return the definitions that an empty scheduler has after the replay. It keeps the first one of each life."""
    sent = Outbox(LIMIT)
    sent.redefined.update(redefined)
    for message in messages:
        sent.add(message)
    assert sent.confirm(confirmed)

    tasks = {}
    for message in sent.replay(done=(), received=0):
        for key in message["keys"]:
            if message["op"] == "update-graph":
                tasks.setdefault(key, message["gdask_tasks"][0]["definition"])
            elif message["op"] in ("cancel-keys", "client-releases-keys"):
                tasks.pop(key, None)
    return tasks


@pytest.mark.parametrize("confirmed", range(4))
@pytest.mark.parametrize("end", ["cancel-keys", "client-releases-keys"])
def test_replay_defines_latest_life(end, confirmed):
    messages = [graph("x", "old"), {"op": end, "keys": ["x"]}, graph("x", "new")]
    assert replayed(messages, confirmed) == {"x": "new"}


@pytest.mark.parametrize("confirmed", range(3))
def test_replay_keeps_first_definition_of_one_life(confirmed):
    assert replayed([graph("x", "first"), graph("x", "second")], confirmed) == {"x": "first"}


def test_replay_defines_dependent_that_was_submitted_after_unanswered_cancel():
    old = {**graph("dependent", "old"), "gdask_generation": 1}
    new = {**graph("dependent", "new"), "gdask_generation": 2}
    messages = [old, {"op": "cancel-keys", "keys": ["input"]}, new]
    assert replayed(messages, len(messages), redefined={"dependent": 2}) == {"dependent": "new"}


@pytest.mark.parametrize("confirmed", range(4))
def test_replay_never_substitutes_earlier_life(confirmed):
    messages = [graph("x", "old"), {"op": "cancel-keys", "keys": ["x"]}, graph("x", "too large to keep", size=LIMIT)]
    assert replayed(messages, confirmed) == ({} if confirmed == len(messages) else {"x": "too large to keep"})


@pytest.mark.parametrize("confirmed", range(4))
def test_replay_does_not_define_scattered_key(confirmed):
    messages = [graph("x", "old"), {"op": "cancel-keys", "keys": ["x"]}, {"op": "client-desires-keys", "keys": ["x"]}]
    assert replayed(messages, confirmed) == {}
