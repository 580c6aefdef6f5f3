"""Tests of what the session core decides about a submission whose connection breaks. They need no Dask and no scheduler."""

from types import SimpleNamespace

import pytest

from gdask._session.session import ResumeReply, Session


@pytest.mark.parametrize(("kept_graphs", "reply", "resent", "lost"), [
    (10_000, ResumeReply(True, 2, ["held"], []), ["held"], set()),
    (10_000, ResumeReply(True, 1, ["in flight", "held"], []), ["in flight", "held"], set()),
    (10_000, ResumeReply(False, 0, ["confirmed", "in flight", "held"], []), ["confirmed", "in flight", "held"], set()),
    (0, ResumeReply(False, 0, ["confirmed", "in flight", "held"], []), ["in flight", "held"], {"confirmed"}),
], ids=["arrived", "never arrived", "state lost", "graph not kept"])  # fmt: skip
def test_broken_connection(kept_graphs, reply, resent, lost):
    session = Session()
    lives = {}

    def submit(key):
        lives[key] = SimpleNamespace(status="pending", generation=session.generations.next())
        return session.record({"op": "update-graph", "keys": [key], "gdask_generation": lives[key].generation}, is_connected=True)

    session.connected(True, lives, kept_graphs)
    assert session.resumed(ResumeReply(False, 0, [], []), lives, [], lambda _: "") is None
    assert submit("confirmed")
    session.confirmed(1, [])
    assert submit("in flight")

    assert session.connection_lost(now=0)
    assert submit("held") == ()
    assert session.connected(True, lives, kept_graphs) == {"op": "resume-client", "keys": list(lives)}

    recovery = session.resumed(reply, lives, [], lambda _: "")
    assert [message["keys"][0] for message in recovery.messages] == resent
    assert recovery.lost == lost
    assert bool(recovery.loss) != reply.known
    assert session.has_pending_withdrawals(None)  # requests must follow the resent messages
    assert submit("later")


@pytest.mark.parametrize(("status", "is_submitted_again", "lost"), [
    ("pending", False, {"x"}),
    ("pending", True, set()),
    ("error", False, set()),
], ids=["not submitted again", "submitted again", "failed"])  # fmt: skip
def test_key_that_the_scheduler_has_lost(status, is_submitted_again, lost):
    session = Session()
    lives = {}

    def submission():
        lives["x"] = SimpleNamespace(status="pending", generation=session.generations.next())
        return {"op": "update-graph", "keys": ["x"], "gdask_generation": lives["x"].generation}

    session.connected(True, lives, kept_graphs=0)
    session.resumed(ResumeReply(False, 0, [], []), lives, [], lambda _: "")
    session.record(submission(), is_connected=True)
    session.confirmed(1, [])
    lives["x"].status = status

    assert session.connection_lost(now=0)
    assert session.connected(True, lives, kept_graphs=0)["keys"] == ["x"]

    # The reply is about the earlier life, since the new submission has not been sent or even recorded.
    queued = [submission()] if is_submitted_again else []
    recovery = session.resumed(ResumeReply(False, 0, ["x"], []), lives, queued, lambda _: "")
    assert recovery.lost == lost


@pytest.mark.parametrize("received", range(5))
def test_connection_breaks_within_a_burst(received):
    session = Session()
    session.connected(True, {}, kept_graphs=10_000)
    session.resumed(ResumeReply(False, 0, [], []), {}, [], lambda _: "")

    def graph(*keys):
        return {"op": "update-graph", "keys": keys, "gdask_generation": session.generations.next()}

    messages = [graph("a", "b"), graph("c"), {"op": "client-releases-keys", "keys": ["a", "c"]}, graph("a")]
    for message in messages:
        session.record(message, is_connected=True)

    lives = {"a": SimpleNamespace(status="pending", generation=3), "b": SimpleNamespace(status="pending", generation=1)}
    assert session.connection_lost(now=0)
    session.connected(True, lives, kept_graphs=10_000)

    unknown = {0: ["a", "b"], 3: ["a"]}.get(received, [])
    recovery = session.resumed(ResumeReply(True, received, unknown, []), lives, [], lambda _: "")
    assert recovery.messages == messages[received:]
    assert not recovery.lost
    assert [key for key, _ in session.link.outbox.released] == ["a", "c"]
