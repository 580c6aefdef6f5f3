"""Optional speedups, which replace Dask's code only while that is as tested. No feature depends on them. Start at shortcalls.py."""
