# Installed as etc/dask/gdask.yaml in the Python environment, where Dask reads it. Enables token authentication for Dask workers.
distributed:
  nanny: {preload: [gdask_token]}
  worker: {preload: [gdask_token]}
