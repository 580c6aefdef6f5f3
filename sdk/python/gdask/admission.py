"""The error for what the scheduler's admission plugins reject."""

from typing import Any

_CREATE = 'getattr(__import__("sys").modules.get("gdask"), "AdmissionError", RuntimeError)(text)'


# Its counterpart in Go is in sdk/wire/admissionerror.go.
class AdmissionError(RuntimeError):
    """An admission plugin has rejected a task, one of its dependencies or a request."""

    plugin: str
    reason: str
    unavailable: bool  # the plugin failed or did not answer, so the same request may succeed later

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the error so that a task can raise it to a client without the gdask package."""
        return eval, (_CREATE, {"text": str(self)}), vars(self)
