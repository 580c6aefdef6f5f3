# yaml-language-server: $schema=gdask.schema.json
#
# A small local cluster. To start it, run:
#   gdask --config cluster.yaml
# Run `gdask config print` to list all keys with their descriptions and defaults, and
# `gdask config check cluster.yaml` to validate this file.

cluster:
  name: small
  n-workers: 2
  threads-per-worker: 2
  memory-limit: 1GiB # per worker

log-level: info
