"""The program's log, which goes to that of the worker."""

from __future__ import annotations

import json
import logging
import time


class WorkerFormat(logging.Formatter):
    """Writes log records as the worker reads them: JSON in the form of hclog."""

    def format(self, record: logging.LogRecord) -> str:
        text = record.getMessage()
        if record.exc_info:
            text += "\n" + self.formatException(record.exc_info)
        when = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created)) + f".{int(record.msecs * 1000):06d}Z"
        return json.dumps({"@level": level_name(record.levelno), "@message": text, "@module": record.name, "@timestamp": when})


def level_name(level: int) -> str:
    names = {logging.DEBUG: "debug", logging.INFO: "info", logging.WARNING: "warn"}
    return names.get(level, "error" if level >= logging.ERROR else "trace" if level < logging.DEBUG else "info")


def level_number(name: str) -> int:
    return {"trace": 5, "debug": logging.DEBUG, "warn": logging.WARNING, "error": logging.ERROR}.get(name, logging.INFO)


def log_to_worker(level: str) -> None:
    """Send the program's log to the worker's, unless the program has decided otherwise."""
    root = logging.getLogger()
    if not root.handlers:
        handler = logging.StreamHandler()
        handler.setFormatter(WorkerFormat())
        root.addHandler(handler)
        root.setLevel(level_number(level))
