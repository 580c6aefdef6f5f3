# yaml-language-server: $schema=gdask.schema.json
#
# Workers on SSH hosts. To start the cluster, run:
#   gdask --config ssh.yaml
# `ssh node1` must log in without a prompt. gdask copies itself to each host.

cluster:
  manager: ssh
  host: 0.0.0.0 # accept connections from workers
  n-workers: 2 # one thread per CPU core of the host, unless threads-per-worker is set

plugins:
  cluster:
    ssh:
      config:
        hosts: [node1, me@node2] # each worker starts on the host with the fewest workers
        # connect-options: # apply to all hosts, in addition to ~/.ssh/config
        #   Port: 2222
        #   IdentityFile: ~/.ssh/cluster
        # builds: [gdask-linux-arm64] # for hosts with a different OS or architecture
