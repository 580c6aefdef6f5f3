"""Tests of which submissions search the program's modules, on a simulated clock."""

from types import SimpleNamespace

import pytest

from gdask._code import searchbudget


@pytest.fixture
def submit(monkeypatch):
    """Return a function that submits some calls, a millisecond apart, and returns how many of them have searched."""
    budget = searchbudget.SearchBudget()
    clock = SimpleNamespace(now=1.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(searchbudget, "time", clock)

    def submit(calls, cost, waits=False):
        searches = 0
        for _ in range(calls):
            clock.now += 0.001
            budget.has_waited = budget.has_waited or waits
            if budget.is_due():
                budget.spend(cost)
                searches += 1
        return searches

    submit.budget = budget
    return submit


@pytest.mark.parametrize("cost", [0.0001, 0.005, 0.2])
def test_first_submissions_search_and_so_does_one_after_a_wait(submit, cost):
    assert submit(3, cost) == 3
    submit(1000, cost)
    assert submit(3, cost, waits=True) == 3

    submit.budget.renew()
    assert submit(3, cost) == 3


@pytest.mark.parametrize("waits", [False, True])
def test_long_loop_spends_its_share(submit, waits):
    submit(10_000, 0.005, waits)
    assert submit(100_000, 0.005, waits) * 0.005 == pytest.approx(100 * searchbudget.SHARE * (1 + waits), rel=0.1)
