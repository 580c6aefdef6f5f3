package kubernetes

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

func TestConfig_Invalid(t *testing.T) {
	for text, want := range map[string]string{
		`{"image": "gdask", "pod": {"spec": {"nodeSelector": {"a.b/c": "d"}}}}`: "",
		`{"pools": {"gpu": {"image": "gdask"}}}`:                                "",
		`{}`:                                                                    "image: required; specify a container image",
		`{"image": "gdask", "pod": {"nodeSelector": {}}}`:                       "pod.nodeSelector: invalid pod field",
		`{"image": "gdask", "pod": {"spec": {"restartPolicy": "Always"}}}`:      "pod.spec.restartPolicy: reserved by gdask",
		`{"image": "gdask", "pools": {"gpu": {"pod": {"metadata": {"namespace": "a"}}}}}`: "pools.gpu: pod.metadata.namespace: " +
			"reserved by gdask; remove it: use the manager's namespace option",
		`{"image": "gdask", "pod": {"spec": {"containers": [{"resources": {}}]}}}`: `pod.spec.containers: every container must have a name; ` +
			`the gdask container is named worker`,
		`{"image": "gdask", "pod": {"metadata": {"labels": {"gdask/pool": "a"}}}}`: "pod.metadata.labels: label gdask/pool is reserved by gdask",
		`{"image": "gdask", "node-selector": {}}`:                                  "node-selector: unknown key",
	} {
		if err := New().Validate([]byte(text)); (err == nil) != (want == "") ||
			(err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

// gpuPod is the manifest that TestSubmit_PodManifest expects.
const gpuPod = `{
  "apiVersion": "v1",
  "kind": "Pod",
  "metadata": {
    "annotations": {
      "note": "x"
    },
    "labels": {
      "app.kubernetes.io/component": "worker",
      "app.kubernetes.io/managed-by": "gdask",
      "app.kubernetes.io/name": "gdask",
      "gdask/job": "job-7",
      "gdask/pool": "gdask-1"
    },
    "name": "gdask-1-job-7"
  },
  "spec": {
    "activeDeadlineSeconds": 3600,
    "automountServiceAccountToken": false,
    "containers": [
      {
        "command": [
          "/opt/program",
          "worker",
          "tcp://10.0.0.1:8786"
        ],
        "env": [
          {
            "name": "WORKER",
            "value": "gpu-$$(0)"
          },
          {
            "name": "A",
            "value": "b"
          }
        ],
        "envFrom": [
          {
            "secretRef": {
              "name": "gdask-1"
            }
          },
          {
            "secretRef": {
              "name": "own"
            }
          }
        ],
        "image": "gdask:1",
        "name": "worker",
        "resources": {
          "limits": {
            "cpu": "4",
            "memory": "2253Mi",
            "nvidia.com/gpu": 1
          },
          "requests": {
            "cpu": "4",
            "memory": "2253Mi"
          }
        }
      },
      {
        "name": "other"
      }
    ],
    "nodeSelector": {
      "disk": "ssd",
      "gpu": "a100"
    },
    "restartPolicy": "Never",
    "tolerations": [
      {
        "key": "gpu"
      }
    ]
  }
}`

func TestSubmit_PodManifest(t *testing.T) {
	var c config
	if err := json.Unmarshal([]byte(`{
		"image": "gdask:1",
		"pod": {"spec": {"enableServiceLinks": null, "nodeSelector": {"disk": "ssd"}, "containers": [{"name": "worker", "env": [{"name": "A", "value": "b"}]}]}},
		"pools": {"gpu": {"executable": "/opt/program", "pod": {
			"metadata": {"annotations": {"note": "x"}},
			"spec": {"nodeSelector": {"gpu": "a100"}, "tolerations": [{"key": "gpu"}], "containers": [
				{"name": "worker", "resources": {"limits": {"nvidia.com/gpu": 1}}, "envFrom": [{"secretRef": {"name": "own"}}]}, {"name": "other"}
			]}
		}}}
	}`), &c); err != nil {
		t.Fatal(err)
	}

	m, err := newManager(&c)
	if err != nil {
		t.Fatal(err)
	}

	pool := clustermanager.Pool{
		ID:        "gdask-1",
		Name:      "gpu",
		Command:   []string{"/bin/gdask", "worker", "tcp://10.0.0.1:8786"},
		Threads:   4,
		Memory:    2<<30 + 1,
		TimeLimit: time.Hour,
		Env:       map[string]string{"OPTIONS": "secret"},
	}

	got, err := m.Render(t.Context(), pool, clustermanager.Job{ID: "job-7", Env: map[string]string{"WORKER": "gpu-$(0)"}})
	if err != nil {
		t.Fatal(err)
	}
	if got != gpuPod {
		t.Errorf("got\n%s\nwant\n%s", got, gpuPod)
	}
}

func parsePod(t *testing.T, text string) pod {
	t.Helper()

	var p pod
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		t.Fatalf("%s: %v", text, err)
	}

	p.Metadata.Name = "p"
	p.Metadata.Labels = map[string]string{jobLabel: "j"}
	return p
}

func TestPodStatus_States(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	type status = clustermanager.JobStatus
	const worker = `"containerStatuses": [{"name": "proxy", "state": {"running": {}}}, {"name": "worker", "state": `
	for text, want := range map[string]status{
		`{"status": {"phase": "Pending"}}`: {State: clustermanager.Queued, Reason: "pod p: not yet scheduled"},
		`{"status": {"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False", ` +
			`"reason": "Unschedulable", "message": "0/3 nodes are available"}]}}`: {
			State:  clustermanager.Queued,
			Reason: "pod p: Unschedulable: 0/3 nodes are available",
		},
		`{"spec": {"nodeName": "n"}, "status": {"phase": "Pending"}}`: {State: clustermanager.Starting, Host: "n", Reason: "pod p: ContainerCreating"},
		`{"spec": {"nodeName": "n"}, "status": {"phase": "Pending", ` +
			`"initContainerStatuses": [{"name": "a", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}], ` +
			worker + `{"waiting": {"reason": "PodInitializing"}}}]}}`: {State: clustermanager.Queued, Host: "n", Reason: "pod p: CrashLoopBackOff"},
		`{"spec": {"nodeName": "n", "activeDeadlineSeconds": 60}, "status": {"phase": "Running", "startTime": "2026-01-02T03:00:00Z"}}`: {
			State:    clustermanager.Running,
			Host:     "n",
			Reason:   "pod p",
			Deadline: now.Add(time.Minute),
		},
		`{"metadata": {"deletionTimestamp": "2026-01-02T02:59:50Z"}, "status": {"phase": "Running"}}`: {
			State:  clustermanager.Running,
			Reason: "pod p: being deleted",
		},
		`{"metadata": {"deletionTimestamp": "2026-01-02T02:59:00Z"}, "status": {"phase": "Running"}}`: {
			State:  clustermanager.Ended,
			Cause:  clustermanager.NodeLost,
			Reason: "pod p: node did not delete the pod",
		},
		`{"status": {"phase": "Running", ` + worker + `{"terminated": {"exitCode": 2, "reason": "Error"}}}]}}`: {
			State:    clustermanager.Ended,
			Cause:    clustermanager.Failed,
			ExitCode: 2,
			Reason:   "pod p: Error",
		},
		`{"status": {"phase": "Failed", ` + worker + `{"terminated": {"exitCode": 137, "reason": "OOMKilled"}}}]}}`: {
			State:  clustermanager.Ended,
			Cause:  clustermanager.OutOfMemory,
			Reason: "pod p: OOMKilled",
		},
		`{"status": {"phase": "Failed", "reason": "Evicted", "message": "The node was low on resource: memory."}}`: {
			State:  clustermanager.Ended,
			Cause:  clustermanager.Preempted,
			Reason: "pod p: Evicted: The node was low on resource: memory.",
		},
		`{"status": {"phase": "Failed", "reason": "Evicted", "message": "Pod ephemeral local storage usage exceeds the total limit of containers 1Gi."}}`: {
			State:  clustermanager.Ended,
			Cause:  clustermanager.Failed,
			Reason: "pod p: Evicted: Pod ephemeral local storage usage exceeds the total limit of containers 1Gi.",
		},
		`{"status": {"phase": "Failed", "reason": "OutOfcpu", "message": "Node didn't have enough resource: cpu"}}`: {
			State:  clustermanager.Ended,
			Cause:  clustermanager.Preempted,
			Reason: "pod p: OutOfcpu: Node didn't have enough resource: cpu",
		},
		`{"status": {"phase": "Failed", "reason": "NodeLost"}}`: {
			State:  clustermanager.Ended,
			Cause:  clustermanager.NodeLost,
			Reason: "pod p: NodeLost",
		},
		`{"metadata": {"deletionTimestamp": "2026-01-02T02:59:50Z"}, "status": {"phase": "Failed", ` +
			`"conditions": [{"type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler"}]}}`: {
			State:  clustermanager.Ended,
			Cause:  clustermanager.Preempted,
			Reason: "pod p: PreemptionByScheduler",
		},
		`{"metadata": {"deletionTimestamp": "2026-01-02T02:59:50Z"}, "status": {"phase": "Succeeded"}}`: {
			State:  clustermanager.Ended,
			Cause:  clustermanager.Cancelled,
			Reason: "pod p: deleted",
		},
	} {
		p := parsePod(t, text)
		want.ID = "j"
		if got := p.jobStatus(now); got != want {
			t.Errorf("%s:\ngot  %+v\nwant %+v", text, got, want)
		}
	}
}

// Tasks are blamed for their own worker's usage, not for other pods on the node. The
// messages come from the kubelet.
func TestPodStatus_EvictionCause(t *testing.T) {
	const low = "The node was low on resource: "
	for message, want := range map[string]clustermanager.Cause{
		`Container worker exceeded its local ephemeral storage limit "1Gi". `:           clustermanager.Failed,
		`Container proxy exceeded its local ephemeral storage limit "1Gi". `:            clustermanager.Preempted,
		"Pod ephemeral local storage usage exceeds the total limit of containers 1Gi. ": clustermanager.Failed,
		`Usage of EmptyDir volume "scratch" exceeds the limit "1Gi". `:                  clustermanager.Failed,

		low + "memory. Threshold quantity: 100Mi, available: 96Mi. ": clustermanager.Preempted,
		low + "memory. Threshold quantity: 100Mi, available: 96Mi. Container worker was using 5Gi, request is 4Gi, " +
			"has larger consumption of memory. ": clustermanager.OutOfMemory,
		low + "memory. Container worker was using 5Gi, which exceeds its request of 4Gi. ":           clustermanager.OutOfMemory,
		low + "memory. Container proxy was using 5Gi, which exceeds its request of 4Gi. ":            clustermanager.Preempted,
		low + "ephemeral-storage. Container worker was using 76Ki, which exceeds its request of 0. ": clustermanager.Preempted,
		low + "ephemeral-storage. Threshold quantity: 94576558032, available: 92034400Ki. Container worker was using 122Ki, request is 0, " +
			"has larger consumption of ephemeral-storage. ": clustermanager.Preempted,
		low + "ephemeral-storage. Threshold quantity: 94576558032, available: 92034400Ki. Container worker was using 80Gi, request is 0, " +
			"has larger consumption of ephemeral-storage. ": clustermanager.Failed,

		low + "memory. Pod gdask-a.b-0 was using 5Gi, request is 4Gi, has larger consumption of memory. ": clustermanager.OutOfMemory,
		low + "memory. Pod gdask-a.b-0 was using 3Gi, request is 4Gi, has larger consumption of memory. ": clustermanager.Preempted,
		low + "memory. Threshold quantity: 100Mi, available: 96Mi. Pod w was using 3145728Ki, request is 4Gi, has larger consumption of memory. " +
			"Container worker was using 3Gi, request is 0, has larger consumption of memory. ": clustermanager.Preempted,
		low + "memory. Pod w was using 5Gi, request is 4Gi, has larger consumption of memory. " +
			"Container worker was using 5Gi, request is 0, has larger consumption of memory. ": clustermanager.OutOfMemory,
		low + "memory. Pod w was using 9Gi, request is 5Gi, has larger consumption of memory. " +
			"Container proxy was using 8Gi, request is 1Gi, has larger consumption of memory. ": clustermanager.Preempted,
	} {
		for _, conditions := range []string{`[]`, `[{"type": "DisruptionTarget", "status": "True", "reason": "TerminationByKubelet"}]`} {
			text, err := json.Marshal(message)
			if err != nil {
				t.Fatal(err)
			}

			p := parsePod(t, `{"status": {"phase": "Failed", "reason": "Evicted", "message": `+string(text)+`, "conditions": `+conditions+`}}`)
			if got := p.jobStatus(time.Now()); got.Cause != want || !strings.Contains(got.Reason, strings.TrimSpace(message)) {
				t.Errorf("%q with the conditions %s: got %+v, want %s", message, conditions, got, want)
			}
		}
	}
}

// Lists may arrive out of order.
func TestList_MissingPodFinishesJob(t *testing.T) {
	s := poolState{jobs: map[string]*knownJob{}}
	start := time.Now()
	at := func(seconds int) time.Time { return start.Add(time.Duration(seconds) * time.Second) }
	running := parsePod(t, `{"status": {"phase": "Running"}}`)
	for i, c := range []struct {
		pods           []pod
		requested, now int
		want           clustermanager.JobState
	}{
		{[]pod{running}, 2, 3, clustermanager.Running},
		{nil, 1, 4, clustermanager.Running}, // created after the list was requested
		{nil, 5, 6, clustermanager.Ended},
		{nil, 500, 501, clustermanager.Ended},
		{nil, 1000, 1001, ""},
		{[]pod{running}, 1100, 1101, clustermanager.Running},
		{nil, 9000, 9001, clustermanager.Ended}, // first list in hours
	} {
		var got clustermanager.JobState
		for _, j := range s.update(c.pods, at(c.requested), at(c.now)) {
			got = j.State
		}
		if got != c.want {
			t.Errorf("list %d: the job is %q, want %q", i, got, c.want)
		}
	}
}

func TestCleanup_AfterKilledCluster(t *testing.T) {
	now := time.Date(2026, 1, 3, 0, 0, 0, 0, time.UTC)
	var pods []pod
	for name, text := range map[string]string{
		"ended long ago": `{"status": {"phase": "Failed", ` +
			`"containerStatuses": [{"name": "worker", "state": {"terminated": {"finishedAt": "2026-01-02T22:00:00Z"}}}]}}`,
		"ended now": `{"metadata": {"creationTimestamp": "2026-01-01T00:00:00Z"}, "status": {"phase": "Failed", ` +
			`"containerStatuses": [{"name": "worker", "state": {"terminated": {"finishedAt": "2026-01-02T23:50:00Z"}}}]}}`,
		"runs for long":   `{"metadata": {"creationTimestamp": "2026-01-01T00:00:00Z"}, "status": {"phase": "Running"}}`,
		"waits for long":  `{"metadata": {"creationTimestamp": "2026-01-01T00:00:00Z"}, "status": {"phase": "Pending"}}`,
		"waits for hours": `{"metadata": {"creationTimestamp": "2026-01-02T20:00:00Z"}, "status": {"phase": "Pending"}}`,
	} {
		p := parsePod(t, text)
		p.Metadata.Name = name
		p.Metadata.Labels = map[string]string{poolLabel: "pool that " + name}
		pods = append(pods, p)
	}

	names, needed := abandoned(pods, now)
	slices.Sort(names)
	if !slices.Equal(names, []string{"ended long ago", "waits for long"}) || len(needed) != 1 ||
		!needed["pool that waits for hours"] {
		t.Errorf("removed are the pods %q, and needed the Secrets %v", names, needed)
	}
}

func TestPod_Merge(t *testing.T) {
	for _, c := range [][3]string{
		{`{"a": {"b": 1, "c": 2}}`, `{"a": {"b": 3, "c": null}}`, `{"a":{"b":3}}`},
		{`{"args": ["a"]}`, `{"args": ["b"]}`, `{"args":["b"]}`},
		{`{"l": [{"name": "a", "x": 1}]}`, `{"l": [{"name": "b"}, {"name": "a", "y": 2}]}`, `{"l":[{"name":"a","x":1,"y":2},{"name":"b"}]}`},
		{`{"l": [{"name": "a", "mountPath": "/a"}]}`, `{"l": [{"name": "a", "mountPath": "/b"}]}`,
			`{"l":[{"mountPath":"/a","name":"a"},{"mountPath":"/b","name":"a"}]}`},
	} {
		var below, over map[string]any
		if err := errors.Join(json.Unmarshal([]byte(c[0]), &below), json.Unmarshal([]byte(c[1]), &over)); err != nil {
			t.Fatal(err)
		}

		got, err := json.Marshal(merge(below, over))
		if err != nil || string(got) != c[2] {
			t.Errorf("%s over %s is %s, %v; want %s", c[1], c[0], got, err, c[2])
		}
	}
}
