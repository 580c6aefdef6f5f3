"""A client that sends its program's edits, once the program has loaded them."""

from __future__ import annotations

import asyncio
import contextvars
import threading
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from distributed.core import ConnectionPool

from gdask import notices
from gdask._adapter import keysalt, sending
from gdask._code import loadedcode


class Following(sending.Sending):
    """A client whose tasks run the code that the program has loaded. Each version of the code is an environment."""

    _is_outdated = False  # the program has loaded something that the snapshot lacks

    def __init__(self, *args: Any, **options: Any) -> None:
        self._following = threading.RLock()
        self._earlier_bindings: list[str] = []  # oldest first
        self._loaded_checks = 0  # of loadedcode, when the resources were last checked
        super().__init__(*args, **options)

    async def _choose_environment(self, timeout: float | None) -> None:
        await super()._choose_environment(timeout)
        if self._snapshot:
            loadedcode.program.listeners.add(self)
            keysalt.check_with(self.id, self._before_token)
            for version in loadedcode.program.versions():  # a cluster's snapshot may be old
                self._module_loading(version)

    def _module_loading(self, version: loadedcode.Version) -> None:
        if self._snapshot.lacks(version):
            self._mark_outdated(version.name)

    def _package_loading(self, metadata: str) -> None:
        if self._snapshot.lacks_package(metadata):
            self._mark_outdated("an installed package")

    def _before_token(self) -> None:
        # The next submission is too late: it may be the one that computes a dataframe's divisions, whose token must stay valid.
        if "gdask_changes_environments" in self._scheduler_identity:
            self._check_settings()

    def _check_settings(self) -> None:
        if not self._is_outdated and self._snapshot.lacks_settings():
            self._mark_outdated("an environment variable or the working directory")

    def _mark_outdated(self, cause: str) -> None:
        if self._scheduler_identity and "gdask_changes_environments" not in self._scheduler_identity:
            notices.warn(f"{cause} has changed, but tasks still run the earlier code; create a new client, or upgrade the scheduler")
            return

        # Collections that are built from now on need new keys, and must not wait for the next submission to get them.
        self._salt = uuid.uuid4().hex
        keysalt.add(self.id, self._salt)
        self._is_outdated = True

        sent = getattr(self, "_sent", None)
        if actors := [str(key) for key in list(sent.actors) if key in self.futures] if sent else []:
            notices.warn(
                f"{cause} has changed, but actors keep running the earlier code, and their workers with them: {', '.join(actors[:5])}; "
                "delete them and create them again")

    def resend(self) -> None:
        """Send the program's files again, for the tasks that it submits from now on.

        With `send`, a module is sent again when the program reloads it. This method is for edits that the program does not
        load: data files, and modules that only tasks import.
        """
        if not self._snapshot:
            raise ValueError('this client sends nothing; create it with send="code"')
        self._mark_outdated("a file")
        self._follow_edits()

    def _follow_edits(self) -> None:
        """Move to an environment with what the program has loaded. Call this before submitting."""
        loadedcode.program.poll()
        if not self._snapshot:
            return

        self._check_settings()
        if self._is_outdated:
            with self._following:
                self._move()

        if self._loaded_checks != loadedcode.program.checks:
            self._loaded_checks = loadedcode.program.checks
            if edited := list(self._snapshot.edited_resources()):
                notices.warn(f"Tasks do not see the change to {', '.join(edited[:5])}; to send it, call client.resend()")

    def _move(self) -> None:
        from gdask._adapter import earlierkeys
        from gdask._code import snapshot

        if not self._is_outdated:  # another thread has done it
            return

        salt = self._salt
        current = snapshot.Snapshot(self._snapshot.mode, self._snapshot)
        try:
            environment, names = self._send_in_thread(current)
        except OSError:
            if self.asynchronous or self.status not in ("running", "connecting"):
                raise
            self.ncores()  # waits for a reconnection
            environment, names = self._send_in_thread(current)

        messages = [message for message in current.warnings if message not in self._snapshot.warnings]
        self._earlier_bindings = self._bindings_so_far()
        self._earlier_keys = earlierkeys.EarlierKeys(names, environment)
        self._use(environment, current)
        self._is_outdated = self._salt != salt  # another thread may have loaded something meanwhile

        for message in messages:
            notices.warn(message)

    def _bindings_so_far(self) -> list[str]:
        return list(dict.fromkeys([*self._earlier_bindings, self._environment or sending.OWN]))

    def _send_in_thread(self, current: Any) -> tuple[str, list[str]]:
        """Send a snapshot, and return its ID and the names of earlier tasks. The caller may be the event loop, so this has its own."""
        from gdask._code import upload

        async def send() -> tuple[str, list[str]]:
            scheduler: Any = self.scheduler
            pool = await ConnectionPool(connection_args=self.rpc.connection_args, timeout=self._timeout)
            try:
                environment = await upload.send(self, current.spec, pool)
                fields = {"client": self.id, "environment": environment, "earlier": self._bindings_so_far()}
                reply = await asyncio.wait_for(pool(scheduler.address).change_environment(**fields), upload.REQUEST_TIMEOUT)
            finally:
                await pool.close()

            if reply["status"] != "OK":
                raise OSError(f"cannot send the program's code, because the client is not connected to {scheduler.address}; try again")
            return environment, reply["names"]

        context = contextvars.copy_context()  # so that progress appears in the caller's cell
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(lambda: context.run(asyncio.run, send())).result()

    def _call_scoped(self, call: Callable[..., Any], /, **fields: Any) -> Any:
        send = super()._call_scoped  # type: ignore[misc]  # a later base class of Client has it
        if not self._snapshot:
            return send(call, **fields)

        async def send_after_edits() -> Any:
            await asyncio.to_thread(notices.in_cell, self._follow_edits)
            return await send(call, **fields)

        return send_after_edits()

    async def _close(self, *args: Any, **options: Any) -> None:
        loadedcode.program.listeners.discard(self)
        await super()._close(*args, **options)
