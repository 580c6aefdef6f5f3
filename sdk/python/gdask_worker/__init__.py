"""The worker class dask: workers of Dask, which gdask starts and supervises.

It runs as a plugin process of a gdask host, in the Python environment of the user, and needs nothing
there but dask, distributed and grpcio.
"""
