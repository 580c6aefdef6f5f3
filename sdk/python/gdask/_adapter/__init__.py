"""Connects the session core to Dask's client, and holds every private Dask name that features need. Start at adapter.py."""
