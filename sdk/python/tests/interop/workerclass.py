"""A typical user-defined Worker subclass."""

import distributed


class Worker(distributed.Worker):
    greeting = "hello"
