"""The error for what the scheduler's admission plugins reject."""


class AdmissionError(RuntimeError):
    """An admission plugin has rejected a task, one of its dependencies or a request. See sdk/wire/admissionerror.go."""

    plugin: str
    reason: str
    unavailable: bool  # the plugin failed or did not answer, so the same request may succeed later
