//go:build unix

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/kubernetestest"
	"github.com/gdask/gdask/sdk/helper/testing/testgate"
	"github.com/gdask/gdask/sdk/security"
)

// manifests returns a file from examples/kubernetes, adapted to test nodes that run pods
// as local processes: service names are removed and directories point into the test.
func manifests(t *testing.T, name, port, directory string) string {
	t.Helper()

	text, err := os.ReadFile(filepath.Join(checkout(t), "examples", "kubernetes", name))
	if err != nil {
		t.Fatal(err)
	}

	changed := strings.NewReplacer(
		"registry.example.org/gdask:1.0", kubernetestest.Image, "registry.example.org/gdask-kubectl:1.0", kubernetestest.Image,
		"gdask-scheduler:8786", "127.0.0.1:"+port, "--port=8786", "--port="+port, "--host=0.0.0.0", "--host=127.0.0.1",
		"--dashboard-address=0.0.0.0:8787", "--dashboard-address=none",
		"value: /var/lib/gdask", "value: "+directory, "value: /tmp", "value: "+os.TempDir(),
	).Replace(string(text))
	return write(t, name, changed)
}

// installCommand adds the test binary to PATH as gdask.
func installCommand(t *testing.T) {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	directory := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\n%s=1 GORACE=atexit_sleep_ms=0 exec '%s' \"$@\"\n", commandEnv, self)
	if err := os.WriteFile(filepath.Join(directory, "gdask"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", directory+string(filepath.ListSeparator)+os.Getenv("PATH"))
}

func TestManifests_SchedulerSurvivesPodLoss(t *testing.T) {
	installCommand(t)
	k := kubernetestest.Start(t, 4)
	k.StartControllers()
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()

	const token = "0123456789abcdef0123456789abcdef"
	port := freePort(t)
	states := t.TempDir()

	k.Kubectl("apply", "--filename="+write(t, "volume.yaml", `
apiVersion: v1
kind: PersistentVolume
metadata: {name: state}
spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /nothing}}
`))

	k.Kubectl("create", "secret", "generic", "gdask", "--from-literal="+security.TokenEnv+"="+token)
	k.Kubectl("apply", "--validate=strict", "--filename="+manifests(t, "scheduler.yaml", port, states),
		"--filename="+manifests(t, "workers.yaml", port, states))
	k.Kubectl("wait", "pod/gdask-scheduler-0", "--for=jsonpath={.status.phase}=Running", "--timeout=1m")

	client, err := gdask.NewClient(ctx, "tcp://127.0.0.1:"+port,
		gdask.ClientOptions{NotDefault: true, Security: security.Options{Token: token}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	if err := client.WaitForWorkers(ctx, 3); err != nil {
		t.Fatal(err)
	}

	g := testgate.New(t)
	future := waitAtGate.Submit(client, 7, g.Address())
	g.Await(t)

	before := k.Kubectl("get", "pod", "gdask-scheduler-0", "--output=jsonpath={.metadata.uid}")
	k.Kubectl("delete", "pod", "gdask-scheduler-0", "--timeout=1m")
	k.Kubectl("wait", "pod/gdask-scheduler-0", "--for=create", "--timeout=1m")
	k.Kubectl("wait", "pod/gdask-scheduler-0", "--for=jsonpath={.status.phase}=Running", "--timeout=1m")

	if after := k.Kubectl("get", "pod", "gdask-scheduler-0", "--output=jsonpath={.metadata.uid}"); after == before {
		t.Fatal("the pod is still the same")
	}

	g.Open()
	if got, err := future.Result(ctx); err != nil || got != 7 {
		t.Errorf("the task under way has the result %d, %v; the scheduler has printed\n%s",
			got, err, k.Kubectl("logs", "gdask-scheduler-0"))
	}
}

func TestManifests_ClusterCanStartWorkers(t *testing.T) {
	k := kubernetestest.Start(t, 1)
	file := manifests(t, "autoscaling.yaml", freePort(t), t.TempDir())
	k.Kubectl("apply", "--validate=strict", "--filename="+file)

	account := "--as=system:serviceaccount:default:gdask-cluster"
	for resource, verbs := range map[string]string{
		"pods":     "create get list watch delete",
		"pods/log": "get",
		"secrets":  "create patch delete",
	} {
		for verb := range strings.FieldsSeq(verbs) {
			if got := k.Kubectl("auth", "can-i", verb, resource, account); got != "yes\n" {
				t.Errorf("may it %s %s? %s", verb, resource, got)
			}
		}
	}

	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	var first struct {
		Data map[string]string `yaml:"data"`
	}
	if err := yaml.Unmarshal(text, &first); err != nil { // the first document
		t.Fatal(err)
	}

	env := environ(t, "KUBECONFIG="+os.Getenv("KUBECONFIG"))
	command(t, env, "config", "check", write(t, "cluster.yaml", first.Data["cluster.yaml"])).want(t, exitOK)
}

func TestImage_InstallsCACertificatesAsRoot(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(checkout(t), "examples", "Containerfile"))
	if err != nil {
		t.Fatal(err)
	}

	_, stage, _ := strings.Cut(string(text), "\nFROM debian:")
	asRoot, _, _ := strings.Cut(stage, "\nUSER ")
	install := regexp.MustCompile(`(?m)^RUN apt-get update && apt-get install --yes [^&]*\bca-certificates\b`)
	if !install.MatchString(asRoot) || strings.Contains(stage, "\nFROM ") {
		t.Errorf("the final stage does not install ca-certificates before USER:\n%s", text)
	}
}
