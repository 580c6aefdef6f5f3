"""Tests for the error text of a failed task."""

import pytest

from gdask_tasks.results import describe_error


@pytest.mark.parametrize("length, end", [(10_000, "é')"), (10_500, "é') ... (1000 B more)")])
def test_truncated_message_reports_omitted_size(length, end):
    try:
        raise ValueError("é" * length)
    except ValueError as error:
        assert describe_error(1, error, 0)["failure"]["text"].endswith(end)
