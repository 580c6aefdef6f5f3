"""Table-driven tests for the client's reconnect state machine."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from gdask._session.link import Epoch, SchedulerLink, State
from gdask._session.outbox import Outbox

PLAIN, PROBING, ACTIVE, RESUMING, SUSPENDED = State.PLAIN, State.PROBING, State.ACTIVE, State.RESUMING, State.SUSPENDED

EVENTS: dict[str, Callable[[SchedulerLink], bool | None]] = {
    "connect": SchedulerLink.connected,
    "request": lambda link: link.resume_requested(link.outbox or Outbox(limit=0)),
    "answer": SchedulerLink.resume_acknowledged,
    "resend-0": lambda link: link.resending(0),
    "resend-7": lambda link: link.resending(7),
    "resent": SchedulerLink.resent,
    "abandon": SchedulerLink.resume_abandoned,
    "ping": SchedulerLink.heartbeat_sent,
    "pong": SchedulerLink.heartbeat_acknowledged,
    "confirm": SchedulerLink.messages_confirmed,
    "restart": SchedulerLink.restart_announced,
    "shutdown": SchedulerLink.shutdown_announced,
    "lose": lambda link: link.connection_lost(now=12.5),
}

# The events that lead to each state.
PATHS = {
    PLAIN: "connect",
    PROBING: "connect request",
    ACTIVE: "connect request answer",
    RESUMING: "connect request answer lose connect request",
    SUSPENDED: "connect request answer lose",
}

# The next state for each event, with one column per state in PATHS. Other events keep the state.
TRANSITIONS = {
    "connect": [PLAIN,   PROBING,  ACTIVE,    PROBING,   ACTIVE],
    "request": [PROBING, RESUMING, RESUMING,  RESUMING,  RESUMING],
    "answer":  [PLAIN,   ACTIVE,   ACTIVE,    SUSPENDED, SUSPENDED],
    "resent":  [PLAIN,   PROBING,  ACTIVE,    RESUMING,  ACTIVE],
    "abandon": [PLAIN,   PLAIN,    PLAIN,     PLAIN,     PLAIN],
    "lose":    [PLAIN,   RESUMING, SUSPENDED, RESUMING,  SUSPENDED],
}  # fmt: skip

# The states in which each event returns True.
TRUE_IN = {
    "answer": [RESUMING, SUSPENDED],
    "lose": [PROBING, ACTIVE, RESUMING, SUSPENDED],
}


def play(link: SchedulerLink, events: str) -> bool | None:
    """Apply the events in order, checking the invariants after each. Return the result of the last one."""
    result = None
    for event in events.split():
        result = EVENTS[event](link)
        assert link.holding == (link.state in (RESUMING, SUSPENDED))
        assert (link.outbox is None) == (link.state is PLAIN)
    return result


def link_in(state: State) -> SchedulerLink:
    link = SchedulerLink()
    play(link, PATHS[state])
    assert link.state is state
    return link


@pytest.mark.parametrize("event", EVENTS)
@pytest.mark.parametrize("state", State)
def test_transitions(state: State, event: str) -> None:
    link = link_in(state)
    assert bool(play(link, event)) == (state in TRUE_IN.get(event, []))
    assert link.state is dict(zip(PATHS, TRANSITIONS.get(event, PATHS), strict=True))[state]


@pytest.mark.parametrize(
    ("events", "result", "fields"),
    [
        pytest.param("lose", True, {"lost_at": 12.5, "connection": 1, "restarted_on": None}, id="lost connection"),
        pytest.param("lose connect request answer resend-7 resent", None, {"state": ACTIVE, "connection": 2}, id="resume"),
        pytest.param("lose connect request lose connect request answer", True, {"connection": 3}, id="lost again while resuming"),
        pytest.param("restart lose", True, {"connection": 1, "restarted_on": 1}, id="restart"),
        pytest.param("restart lose connect", None, {"connection": 2, "restarted_on": 1}, id="restart applies to one connection"),
        pytest.param("shutdown lose", False, {"state": PLAIN}, id="shutdown"),
        pytest.param("restart shutdown lose", False, {"state": PLAIN}, id="shutdown overrides restart"),
        pytest.param("shutdown lose connect request answer lose", True, {"state": SUSPENDED}, id="shutdown applies to one connection"),
        pytest.param("ping ping", None, {"missed_heartbeats": 2}, id="missed heartbeats"),
        pytest.param("ping pong", None, {"missed_heartbeats": 0}, id="reply resets heartbeats"),
        pytest.param("ping confirm", None, {"missed_heartbeats": 0}, id="confirmation resets heartbeats"),
        pytest.param("ping lose connect", None, {"missed_heartbeats": 0}, id="connection resets heartbeats"),
        pytest.param("resend-0 lose connect request answer resend-0", True, {}, id="resend without progress"),
        pytest.param("resend-0 lose connect request answer resend-7", False, {}, id="resend with progress"),
        pytest.param("resend-7 confirm lose connect request answer resend-7", False, {}, id="confirmation counts as progress"),
    ],
)
def test_sequences(events: str, result: bool | None, fields: dict[str, object]) -> None:
    link = link_in(ACTIVE)
    assert play(link, events) is result
    assert {name: getattr(link, name) for name in fields} == fields


@pytest.mark.parametrize(
    ("epoch", "incomplete", "known", "exact", "confirmed", "loss"),
    [
        (Epoch("x", 2), "reported earlier", True, True, True, ""),
        (Epoch("x", 3), "", True, True, True, ""),
        (Epoch("x", 3), "", False, False, False, ""),
        (Epoch("x", 3), "the disk was full", True, True, True, "the disk was full"),
        (Epoch("x", 3), "", True, False, True, "lacks changes"),
        (Epoch("x", 3), "", False, False, True, "did not reconnect in time"),
        (Epoch("x", 2), "", False, False, True, "disconnected for too long"),
        (Epoch("y", 1), "", False, False, False, "state directory was empty"),
        (Epoch(), "", False, False, False, "without a journal"),
    ],
)
def test_explain_loss_once(epoch: Epoch, incomplete: str, known: bool, exact: bool, confirmed: bool, loss: str) -> None:
    link = SchedulerLink()
    assert link.stream_started(Epoch("x", 2), "")
    play(link, PATHS[SUSPENDED])
    assert link.expects_successor()
    assert not link.stream_started(Epoch("x", 1), "")
    assert link.stream_started(epoch, incomplete)
    explanation = link.explain_loss(known, exact, confirmed)
    assert loss in explanation
    assert bool(loss) == bool(explanation)
    assert not link.explain_loss(True, True, True)
