# yaml-language-server: $schema=gdask.schema.json
#
# Two worker pools with adaptive scaling and encrypted connections. To start the cluster, run:
#   gdask --config two-pools.yaml

cluster:
  name: two-pools
  manager: subprocess # use ssh, slurm, kubernetes or a plugin to start workers on other machines
  memory-limit: 1GiB # per worker; a pool can override it

# Use TLS with certificates generated at startup. Programs run by the same user find them automatically.
security: true

# To use your own certificates, replace the line above with:
# distributed:
#   comm:
#     tls:
#       ca-file: /etc/gdask/ca.pem
#       scheduler: {cert: /etc/gdask/scheduler.pem, key: /etc/gdask/scheduler.key}
#       worker: {cert: /etc/gdask/worker.pem, key: /etc/gdask/worker.key}
#       client: {cert: /etc/gdask/client.pem, key: /etc/gdask/client.key}

pools:
  # General-purpose workers: at least one, and up to eight under load.
  general:
    n-workers: 1
    threads-per-worker: 2
    adapt:
      minimum: 1
      maximum: 8
      target-duration: 10s # start enough workers to finish the current workload in this time

  # Workers for tasks that require the GPU resource. The pool scales to zero when no task needs it.
  gpu:
    n-workers: 0
    threads-per-worker: 1
    memory-limit: 2GiB
    resources:
      GPU: 1
    # A pool can also choose its class and configure it:
    # worker-class: gpu
    # config: {devices: [0, 1]}
    # runtimes: [python]
    adapt: 0:2
