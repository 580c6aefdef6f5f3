"""The state machine of a client's session with its scheduler. It performs no I/O and never imports Dask. Start at session.py."""
