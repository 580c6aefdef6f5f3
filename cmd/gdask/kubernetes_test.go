//go:build unix

package main

import (
	"os"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/kubernetestest"
)

func TestWorkersThatWaitInKubernetesAreShown(t *testing.T) {
	kubernetestest.Start(t, 1)
	env := environ(t, "KUBECONFIG="+os.Getenv("KUBECONFIG"))
	file := write(t, "cluster.yaml", `
cluster: {manager: kubernetes, n-workers: 2, memory-limit: 1GiB}
plugins:
  cluster:
    kubernetes:
      config:
        image: gdask
        pod: {spec: {nodeSelector: {kubernetes.io/hostname: node9}}}
`)
	r := begin(t, env, "--config", file, "--dashboard-address=none")
	address := r.says(t, "Scheduler at:")
	r.says(t, "2, waiting for kubernetes to start them")
	r.says(t, "pod gdask-")
	command(t, env, "status", address).want(t, exitOK, "2 queued (pod gdask-",
		"Unschedulable: 0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector")
	command(t, env, "explain", address).want(t, exitOK, "2 queued (pod gdask-")
	r.close(t)
}
