# yaml-language-server: $schema=gdask.schema.json
#
# Workers as Slurm jobs. Run this on a login node or inside a job:
#   gdask --config slurm.yaml
# gdask must be available at the same path on the compute nodes, for example in a shared home directory.

cluster:
  manager: slurm
  host: 0.0.0.0 # accept connections from workers
  threads-per-worker: 4
  memory-limit: 8GiB

pools:
  cpu:
    adapt: 1:20 # scale with the workload
    time-limit: 4h # workers hand off their results and are replaced before the limit
  gpu:
    adapt: 0:2
    resources:
      GPU: 1

plugins:
  cluster:
    slurm:
      config:
        partition: main
        # account: physics
        pools: # per-pool overrides
          gpu:
            partition: gpu
            options: [--gres=gpu:1]
            prologue: [module load cuda]
