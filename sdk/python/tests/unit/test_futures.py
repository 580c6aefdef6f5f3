"""Tests that a future's state is done exactly when Dask's would be."""

import itertools

from distributed.client import FutureState

from gdask._adapter.futures import State

CHANGES = {"finish": (), "cancel": (), "set_error": (ValueError(), None), "lose": (), "retry": (), "reset": ()}


def test_state_matches_dask():
    for names in itertools.product(CHANGES, repeat=2):
        ours, dasks = State("key", 1, False), FutureState("key")
        for name in names:
            getattr(ours, name)(*CHANGES[name])
            getattr(dasks, name)(*CHANGES[name])
            assert (ours.status, ours.done()) == (dasks.status, dasks.done()), names
