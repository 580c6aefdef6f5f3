"""Make the packages importable from the source tree."""

import gc
import pathlib
import sys

TESTS = pathlib.Path(__file__).parent.parent
sys.path[:0] = [str(TESTS.parent), str(TESTS)]


def pytest_collection():
    gc.disable()  # the imports create most objects, and free few


def pytest_collection_finish():
    """Keep the imported modules from being traversed by every garbage collection."""
    gc.freeze()
    gc.enable()
