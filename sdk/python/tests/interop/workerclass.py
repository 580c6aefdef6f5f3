"""A class of workers as users write them."""

import distributed


class Worker(distributed.Worker):
    greeting = "hello"
