"""A program for class_test.go, whose functions run in a program host."""

import os

from gdask_program import current_task


def attempt(needed):
    if current_task().assigned["attempt"] != needed:
        raise ValueError("too early")
    return os.environ["SET_BY_CLASS"]
