"""The error for what the scheduler's admission plugins reject."""

from typing import Any

_CREATE = 'getattr(__import__("sys").modules.get("gdask"), "AdmissionError", RuntimeError)(text)'


class AdmissionError(RuntimeError):
    """An admission plugin has rejected a task, one of its dependencies or a request. See sdk/wire/admissionerror.go."""

    plugin: str
    reason: str
    unavailable: bool  # the plugin failed or did not answer, so the same request may succeed later

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the error so that a task can raise it to a client without the gdask package."""
        return eval, (_CREATE, {"text": str(self)}), vars(self)
