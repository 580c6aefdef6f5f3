"""Sampling the stacks of running tasks."""

import pathlib
import subprocess
import sys

import pytest

ROOT = pathlib.Path(__file__).parents[2]

# A collection falls due among the frame objects that the sample creates, and finds a thread-local object.
PROGRAM = """
import gc, threading
from gdask_tasks.profiles import Profile, call_stacks

for _ in range(100):
    threading.Thread(target=threading.Event().wait, daemon=True).start()
profile = Profile(dict)

gc.collect()
cycle = [threading.local()]
cycle.append(cycle)
del cycle
gc.set_threshold(gc.get_count()[0] + 30)
{sample}
assert gc.isenabled()

gc.disable()
{sample}
assert not gc.isenabled()
"""


@pytest.mark.parametrize("sample", ["profile.sample()", "call_stacks({}, {})"])
def test_sample_does_not_deadlock_with_a_garbage_collection(sample):
    subprocess.run([sys.executable, "-c", PROGRAM.format(sample=sample)], cwd=ROOT, check=True, timeout=60)
