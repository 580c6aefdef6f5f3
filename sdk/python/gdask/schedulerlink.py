"""The state machine that a client uses to resume after a lost connection."""

from __future__ import annotations

from enum import Enum, auto

from gdask.sentmessages import SentMessages


class State(Enum):
    """Whether messages are recorded and sent, and whether the scheduler is known to support resuming."""

    PLAIN = auto()  # not recording; the client behaves like distributed.Client
    PROBING = auto()  # recording and sending; resume-client is unanswered
    ACTIVE = auto()  # recording and sending; resume-client was answered
    RESUMING = auto()  # recording and holding; resume-client is unanswered
    SUSPENDED = auto()  # recording and holding; resume-client was answered, but the client must still reconnect or resend


class SchedulerLink:
    """Track a client's link to its scheduler across connections. This class performs no I/O.

    Only the event loop may call the methods. Other threads may read `sent` and `holding`, and only
    while they have the client's send lock. The event loop must take that lock for `connected`,
    `resume_requested` and `resent`, so that new messages cannot overtake held ones. Any thread may
    reset `missed_heartbeats`.
    """

    def __init__(self) -> None:
        self.state = State.PLAIN
        self.holding = False  # derived from state; stored because it is read for every message
        self.sent: SentMessages | None = None  # None in state PLAIN
        self.connection = 0  # number of the latest connection, starting at 1
        self.restarted_on: int | None = None  # last connection on which the scheduler announced a restart
        self.missed_heartbeats = 0
        self.lost_at = 0.0
        self._shutting_down = False  # the scheduler announced a permanent shutdown
        self._last_received: int | None = None  # scheduler's message count at the last resend; None after a confirmation

    def _enter(self, state: State) -> None:
        self.state = state
        self.holding = state in (State.RESUMING, State.SUSPENDED)

    def connected(self) -> None:
        """Record a new connection to a scheduler of any kind."""
        self.connection += 1
        self.missed_heartbeats = 0
        if self.holding:
            self._enter(State.ACTIVE if self.state is State.SUSPENDED else State.PROBING)

    def resume_requested(self, sent: SentMessages) -> None:
        """Record messages in `sent`. After a reconnect, hold them until `resent` is called."""
        self.sent = sent
        self._enter(State.PROBING if self.state is State.PLAIN else State.RESUMING)

    def resume_answered(self) -> bool:
        """Record that the scheduler supports resuming. Return whether the client must resend messages."""
        if self.state is not State.PLAIN:
            self._enter(State.SUSPENDED if self.holding else State.ACTIVE)
        return self.holding

    def resending(self, received: int) -> bool:
        """Record how many messages the scheduler has received. Return whether the previous resend made no progress."""
        stalled = received == self._last_received
        self._last_received = received
        return stalled

    def resent(self) -> None:
        """Stop holding messages."""
        if self.state is State.SUSPENDED:
            self._enter(State.ACTIVE)

    def resume_abandoned(self) -> None:
        """Stop recording messages and discard the recorded ones."""
        self.sent = None
        self._enter(State.PLAIN)

    def heartbeat_sent(self) -> None:
        """Count a heartbeat as missed until a message from the scheduler resets `missed_heartbeats`."""
        self.missed_heartbeats += 1

    def heartbeat_answered(self) -> bool:
        """Record a heartbeat reply. Return whether the scheduler ignored resume-client, as older versions do."""
        self.missed_heartbeats = 0
        return self.state in (State.PROBING, State.RESUMING)

    def messages_confirmed(self) -> None:
        """Record that the scheduler is responsive and is receiving messages."""
        self.missed_heartbeats = 0
        self._last_received = None

    def restart_announced(self) -> None:
        """Record that the scheduler will close the current connection and come back."""
        self.restarted_on = self.connection

    def shutdown_announced(self) -> None:
        """Record that the scheduler will not come back."""
        self._shutting_down = True

    def connection_lost(self, now: float) -> bool:
        """Start holding messages if the client can resume. Return whether it can."""
        if self.state is State.PLAIN or self._shutting_down:
            self._shutting_down = False
            self.resume_abandoned()
            return False
        self.lost_at = now
        if not self.holding:
            self._enter(State.SUSPENDED if self.state is State.ACTIVE else State.RESUMING)
        return True
