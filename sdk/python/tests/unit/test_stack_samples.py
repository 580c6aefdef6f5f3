"""Tests that sampling stacks keeps no values alive."""

import threading
import weakref

from gdask_program.profile import current_frames


def test_current_frames_leaves_no_cycle():
    def sample(value):
        frames = current_frames()
        assert threading.get_ident() not in frames
        return weakref.ref(value)

    reference = sample(set())
    assert reference() is None
