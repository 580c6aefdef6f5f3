"""Interleavings of sending threads with the event loop's reconnect."""

from types import SimpleNamespace

from gdask.reconnect import ReconnectingClient


def test_a_thread_can_send_just_after_the_connection_was_dropped():
    try:
        ReconnectingClient._send(SimpleNamespace(_comm=None), {"op": "update-graph"})
    except AttributeError as error:
        raise AssertionError("the message must wait for the reconnect instead of failing the caller") from error
