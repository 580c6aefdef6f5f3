"""Tests of how the scripts in .ci report the steps of a run."""

import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[4]
STEPS = {
    "passes": "echo '3 passed, 1 skipped'",
    "skips": "echo 'skipped: no repository'",
    "skips-part": "echo '3 passed'; echo 'skipped: no Python' >&2; echo done",
    "fails": "echo 'skipped: no Python'; false",
}


def run(*command: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run(list(map(str, command)), cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize(("results", "last_line"), [
    ({"passes": "ok"}, "full: passed in 7 s"),
    ({"skips": "skip", "passes": "ok", "skips-part": "skip"}, "full: passed in 7 s; skipped: skips skips-part"),
    ({"skips": "skip", "fails": "FAIL"}, "full: failed in 7 s; failed: fails; skipped: skips"),
])  # fmt: skip
def test_last_line_names_skipped_steps(results: dict[str, str], last_line: str, tmp_path: Path) -> None:
    status = max(run(".ci/step.sh", tmp_path, name, 1, "online", "sh", "-c", STEPS[name]).returncode for name in results)

    rows = [line.split() for line in (tmp_path / "summary").read_text().splitlines()]
    assert {row[1]: row[0] for row in rows} == results
    assert run(".ci/outcome.sh", tmp_path, "full", status, 7).stdout == last_line + "\n"
