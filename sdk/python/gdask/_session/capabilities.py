"""What a scheduler supports beyond Dask's protocol."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple


class Capabilities(NamedTuple):
    """The extensions of one connection's scheduler. Dask's scheduler has none."""

    is_gdask: bool = False
    takes_tasks: bool = False  # it accepts tasks that the client has encoded for the workers
    shared_parts: bool = False  # and run specs that refer to a part of an earlier one
    repeated_frames: bool = False  # and parts that refer to frames of earlier ones
    repeats_generations: bool = False
    scopes_requests: bool = False  # a request may name its client
    changes_environments: bool = False  # a client may move to another environment after an edit
    interrupts: bool = False  # a cancellation or release may stop running tasks

    @classmethod
    def read(cls, handshake: Mapping[str, Any], identity: Mapping[str, Any], stream_start: Mapping[str, Any]) -> Capabilities:
        """Combine the three messages in which released schedulers announce their extensions."""
        return cls(
            is_gdask="gdask" in handshake,
            takes_tasks=bool(handshake.get("gdask-takes-tasks")),
            shared_parts=bool(identity.get("gdask_shared_parts")),
            repeated_frames=bool(identity.get("gdask_repeated_frames")),
            repeats_generations=bool(stream_start.get("gdask_generations")),
            scopes_requests="gdask_cluster" in identity,
            changes_environments="gdask_changes_environments" in identity,
            interrupts="gdask_interrupts" in identity,
        )
