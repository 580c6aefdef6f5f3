"""Tests of which views are copied to free their array."""

import numpy as np
import pytest

from gdask_tasks.slices import Slices
from gdask_tasks.values import Values


def block():
    return np.arange(250_000.0).reshape(500, 500).copy()


def store(array, *indexes):
    slices = Slices(Values())
    for handle, index in enumerate(indexes):
        view = array[index]
        slices.values.add(handle, handle, view)
        slices.add(handle, view)
    return slices


def test_edges_are_copied_once_the_center_is_released():
    slices = store(block(), np.s_[:1], np.s_[:, -1:], np.s_[:])
    slices.values[1].flags.writeable = False
    slices.detach()
    assert slices.values[0].base is slices.values[2].base

    slices.values.release(2)
    slices.detach()
    top, right = slices.values[0], slices.values[1]
    assert len(top.base) + len(right.base) == 3 * top.nbytes and not slices.handles_by_base
    assert top.flags.writeable and not right.flags.writeable
    np.testing.assert_array_equal(top, block()[:1])
    np.testing.assert_array_equal(right, block()[:, -1:])


@pytest.mark.parametrize("hold", [lambda view: view, lambda view: view.base, lambda view: view[:], memoryview])
def test_views_stay_while_anything_else_can_modify_them(hold):
    slices = store(block(), np.s_[:1], np.s_[-1:])
    held = hold(slices.values[0])
    slices.detach()
    np.asarray(held)[0, 0] = -1
    assert slices.values[0][0, 0] == -1 and slices.values[1].base.shape == (500, 500)


@pytest.mark.parametrize(("cut", "is_copied"), [
    (lambda a: a[:4], True),
    (lambda a: a[:, :3], True),
    (lambda a: a[..., -1:], True),
    (lambda a: a[::5, ::2, ::4].T, True),
    (lambda a: a[:, None, 7].transpose(2, 0, 1), True),
    (lambda a: a[:0], True),
    (lambda a: a[1, 1, 1, ...], True),
    (lambda a: a[3::-1], False),
    (lambda a: np.broadcast_to(a[0], (5, 100, 100)), False),
])  # fmt: skip
def test_sums_are_rounded_as_before(cut, is_copied):
    def observe(view):
        sums = [view.sum(axis).tobytes() for axis in (None, *range(view.ndim))]
        return sums, view.ravel("K").tobytes(), view.flags.c_contiguous, view.flags.f_contiguous

    slices = Slices(Values())
    slices.values.add(0, 0, cut(np.random.default_rng(0).random((100, 100, 100), dtype="float32")))
    slices.add(0, slices.values[0])
    before = observe(slices.values[0])

    slices.detach()
    assert observe(slices.values[0]) == before
    assert isinstance(slices.values[0].base, bytearray) == is_copied


def test_views_that_cover_their_array_stay():
    slices = store(block(), *range(500))
    slices.detach()
    assert slices.values[0].base.shape == (500, 500)

    for handle in range(500):
        slices.discard(handle)
    assert not slices.handles_by_base and not slices.base_of
