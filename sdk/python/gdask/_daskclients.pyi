# For type checkers: the clients that Dask's functions return pass isinstance(x, gdask.Client), so they must also fit that annotation.

from contextlib import AbstractContextManager
from typing import Any

from gdask.client import Client

def default_client(c: Any = None) -> Client: ...
def get_client(address: Any = None, timeout: Any = None, resolve_address: bool = True) -> Client: ...
def worker_client(timeout: Any = None, separate_thread: bool = True) -> AbstractContextManager[Client]: ...
