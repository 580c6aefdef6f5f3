"""A Snakemake workflow whose jobs run as gdask batches, through the profile in examples/snakemake."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

import gdask

PROFILE = Path(__file__).parents[4] / "examples" / "snakemake"
TIMEOUT = 180  # seconds for each command on a busy machine

WORKFLOW = """
rule all:
    input: "joined", "broken"

rule part:
    output: "{name}.part"
    shell: "echo $GDASK_BATCH > {output}"

rule join:
    input: "a.part", "b.part"
    output: "joined"
    shell: "(cat {input}; echo $GDASK_BATCH) > {output}"

rule broken:
    output: "broken"
    shell: "echo no such sample >&2; exit 3"
"""


def run(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)


def test_profile_runs_jobs_as_batches(client: gdask.Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("GDASK_SCHEDULER_ADDRESS", client.scheduler.address)
    Path("Snakefile").write_text(WORKFLOW)

    workflow = run("snakemake", "--profile", PROFILE, "--keep-going", "--seconds-between-status-checks=1")
    batches = json.loads(run("gdask", "batches", "--json").stdout)
    assert workflow.returncode == 1 and "Error in rule broken" in workflow.stderr, workflow.stderr

    done = [str(batch["number"]) for batch in batches if batch["exit_code"] == 0]
    assert len(done) == 3 and sorted(Path("joined").read_text().split()) == sorted(done), workflow.stderr

    (failed,) = (str(batch["number"]) for batch in batches if batch["exit_code"] != 0)
    assert "no such sample" in run("gdask", "output", failed).stderr

    endless = run("gdask", "submit", "--", "sleep", "1000").stdout.strip()
    assert run(PROFILE / "gdask-status.sh", endless).stdout == "running\n"
    run(PROFILE / "gdask-cancel.sh", endless)
    run("gdask", "wait", endless)
    assert run(PROFILE / "gdask-status.sh", endless).stdout == "failed\n"
