# yaml-language-server: $schema=gdask.schema.json
#
# Workers on Kubernetes, in a CPU pool and a GPU pool. Run this in a pod, or on a machine that pods can connect to:
#   gdask --config kubernetes.yaml
# Requires kubectl. kubernetes/autoscaling.yaml runs this type of cluster in a pod with the necessary permissions,
# and Containerfile builds the base image.

cluster:
  manager: kubernetes
  host: 0.0.0.0 # accept connections from workers
  threads-per-worker: 4
  memory-limit: 8GiB

pools:
  cpu:
    adapt: 1:20 # scale with the workload
  gpu:
    adapt: 0:2
    resources:
      GPU: 1

plugins:
  cluster:
    kubernetes:
      config:
        image: registry.example.org/gdask:1.0 # must have gdask in its PATH
        namespace: default
        pod: # additional pod settings, in manifest syntax
          spec:
            nodeSelector:
              kubernetes.io/arch: amd64
        pools: # per-pool overrides
          gpu:
            pod:
              spec:
                tolerations: [{key: nvidia.com/gpu, operator: Exists}]
                containers: # gdask's container is named "worker"
                  - name: worker
                    resources:
                      limits:
                        nvidia.com/gpu: 1
