//go:build unix

package kubernetes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/testing/kubernetestest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func newTestManager(t *testing.T) *manager {
	t.Helper()
	m, err := newManager(&config{Image: kubernetestest.Image, Executable: "/bin/sh"})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func newPool(id, script string) clustermanager.Pool {
	return clustermanager.Pool{
		ID:      id,
		Command: []string{"/bin/gdask", "-c", script},
		Threads: 1,
		Memory:  100 << 20,
		Env:     map[string]string{"SECRET": "hush'\" $(NAME)\n"},
	}
}

func newJobs(first, count int) []clustermanager.Job {
	jobs := make([]clustermanager.Job, count)
	for i := range jobs {
		jobs[i] = clustermanager.Job{
			ID:  fmt.Sprintf("job-%d", first+i),
			Env: map[string]string{"NAME": fmt.Sprintf("it's $(SECRET) %d", first+i)},
		}
	}
	return jobs
}

// await waits until a pool's jobs satisfy done, checking whenever the manager reports a change.
func await(t *testing.T, m *manager, pool, what string, done func(jobs []clustermanager.JobStatus) bool) []clustermanager.JobStatus {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	changed := make(chan struct{}, 1)
	watched := make(chan error, 1)
	go func() {
		watched <- m.Watch(ctx, func() {
			select {
			case changed <- struct{}{}:
			default:
			}
		})
	}()
	defer func() {
		cancel()
		if err := <-watched; err != nil {
			t.Error(err)
		}
	}()

	var jobs []clustermanager.JobStatus
	for {
		select {
		case <-changed:
		case <-ctx.Done():
			now, err := m.List(t.Context(), pool) // differs if a change was not reported
			t.Fatalf("%s: the jobs were %+v at the last reported change, and are now %+v, %v", what, jobs, now, err)
		}

		var err error
		if jobs, err = m.List(ctx, pool); err != nil {
			t.Fatalf("%s: %v", what, err)
		}

		if done(jobs) {
			return jobs
		}
	}
}

func allInState(state clustermanager.JobState) func(jobs []clustermanager.JobStatus) bool {
	return func(jobs []clustermanager.JobStatus) bool {
		return len(jobs) > 0 && !slices.ContainsFunc(jobs, func(j clustermanager.JobStatus) bool { return j.State != state })
	}
}

// The tests share one cluster because it takes several seconds to start.
func TestManager_RealCluster(t *testing.T) {
	c := kubernetestest.Start(t, 2)
	useKuberc(t, userKuberc)
	for name, test := range map[string]func(t *testing.T, c *kubernetestest.Cluster, m *manager){
		"jobs are started once and ended":           testSubmitAndCancel,
		"why jobs wait and end":                     testJobReasons,
		"a worker that is evicted has time":         testEviction,
		"what ends while a watch begins is news":    testWatchStart,
		"a server that hangs starts no job twice":   testHangingServer,
		"the rights that an error lists are enough": testPermissions,
		"what killed clusters leave is removed":     testCleanUp,
		"users learn what is wrong":                 testErrors,
	} {
		t.Run(name, func(t *testing.T) {
			m := newTestManager(t)
			test(t, c, m)

			for _, s := range m.pools { // Close only removes the pools that are not in use
				s.jobs = nil
				s.submitted = time.Time{}
			}
			if err := m.Close(context.Background()); err != nil {
				t.Error(err)
			}
		})
	}
}

// Several pools make concurrent calls, and some calls are repeated.
func testSubmitAndCancel(t *testing.T, c *kubernetestest.Cluster, m *manager) {
	t.Helper()

	one := newPool("gdask-1", `trap 'echo "terminated $NAME"; exit 0' TERM; printf %s "$SECRET" | wc -c; while :; do sleep 0.1; done`)
	two := newPool("gdask-1-x", `trap "" TERM; while :; do sleep 0.1; done`)
	errs := make(chan error, 4)
	for range cap(errs) / 2 {
		go func() { errs <- m.Submit(t.Context(), one, newJobs(1, 2)) }()
		go func() { errs <- m.Submit(t.Context(), two, newJobs(2, 1)) }()
	}

	for range cap(errs) {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}

	await(t, m, one.ID, "the start of two jobs", allInState(clustermanager.Running))
	await(t, m, two.ID, "the start of one job", allInState(clustermanager.Running))
	if pods := c.Kubectl("get", "pods", "--output=name", "--selector=gdask/pool in (gdask-1, gdask-1-x)"); strings.Count(pods, "\n") != 3 {
		t.Errorf("there are the pods\n%s\nwant 3", pods)
	}
	if secrets := c.Kubectl("get", "secrets", "--output=name", "--selector=gdask/pool in (gdask-1, gdask-1-x)"); secrets != "" {
		t.Errorf("all pods have started, and there are still\n%s", secrets)
	}
	awaitLine(t, m, one.ID, "job-1", "15")

	other := newTestManager(t) // simulates another plugin process
	if err := other.Submit(t.Context(), one, newJobs(1, 2)); err != nil {
		t.Error(err)
	}
	if err := other.Cancel(t.Context(), one.ID, []string{"job-2", "job-3"}, time.Minute); err != nil {
		t.Error(err)
	}

	left := await(t, other, one.ID, "the end of a job", func(jobs []clustermanager.JobStatus) bool {
		return jobs[1].State == clustermanager.Ended
	})
	if left[0].State != clustermanager.Running || left[1].Cause != clustermanager.Cancelled {
		t.Errorf("one job was cancelled, and the jobs are %+v", left)
	}
	if err := other.Submit(t.Context(), one, newJobs(2, 1)); err != nil {
		t.Error(err)
	}
	if jobs, err := other.List(t.Context(), one.ID); err != nil || !allInState(clustermanager.Ended)(jobs[1:]) {
		t.Errorf("a job that has ended was started again: %+v, %v", jobs, err)
	}
	if err := m.Cancel(t.Context(), two.ID, []string{"job-2"}, time.Second); err != nil {
		t.Error(err)
	}

	await(t, m, two.ID, "the end of a job that ignores SIGTERM", allInState(clustermanager.Ended))
	for _, pool := range []string{one.ID, two.ID} {
		if err := m.Cancel(t.Context(), pool, []string{"job-1", "job-2"}, time.Second); err != nil {
			t.Error(err)
		}
		await(t, m, pool, "the end of all jobs", allInState(clustermanager.Ended))
	}

	if err := m.Close(t.Context()); err != nil {
		t.Error(err)
	}

	selector := "--selector=gdask/pool in (gdask-1, gdask-1-x)"
	c.Kubectl("wait", "pods", "--for=delete", "--timeout=1m", selector)
	if left := c.Kubectl("get", "secrets", "--output=name", selector); left != "" {
		t.Errorf("after the end there are\n%s", left)
	}
}

// awaitLine waits until a job prints the given line.
func awaitLine(t *testing.T, m *manager, pool, id, want string) {
	t.Helper()

	var lines []string
	for limit := time.Now().Add(time.Minute); !slices.Contains(lines, want); {
		var err error
		if lines, err = m.Logs(t.Context(), pool, id, 1); err != nil || time.Now().After(limit) {
			t.Fatalf("%s has printed %q, %v; want %q", id, lines, err, want)
		}
	}
}

func testJobReasons(t *testing.T, c *kubernetestest.Cluster, m *manager) {
	t.Helper()

	type status = clustermanager.JobStatus
	const done = clustermanager.Ended
	cases := []struct {
		name   string
		change func(*clustermanager.Pool)
		end    string // kubectl command that terminates the job; POD stands for its pod
		want   status
	}{
		{"succeeds", func(p *clustermanager.Pool) { p.Command[2] = "exit 0" }, "", status{State: done, Cause: clustermanager.Succeeded, Reason: "Completed"}},
		{"fails", func(p *clustermanager.Pool) { p.Command[2] = "exit 3" }, "", status{State: done, Cause: clustermanager.Failed, ExitCode: 3, Reason: "Error"}},
		{"takes-long", func(p *clustermanager.Pool) { p.TimeLimit = time.Second }, "",
			status{State: done, Cause: clustermanager.TimeLimit, Reason: "DeadlineExceeded"}},
		{"is-missing", func(p *clustermanager.Pool) { p.Name = "no-program" }, "",
			status{State: done, Cause: clustermanager.Failed, ExitCode: 128, Reason: "set executable"}},
		{"has-no-image", func(p *clustermanager.Pool) { p.Name = "no-image" }, "", status{State: clustermanager.Queued, Reason: "fix image"}},
		{"is-large", func(p *clustermanager.Pool) { p.Threads = 5 }, "",
			status{State: clustermanager.Queued, Reason: "Unschedulable: 0/2 nodes are available: 2 Insufficient cpu"}},
		{"is-deleted", nil, "delete pod POD --grace-period=1", status{State: done, Cause: clustermanager.Cancelled, Reason: ": deleted"}},
	}

	m.config.Pools = map[string]jobSettings{"no-program": {Executable: "no-such-program"}, "no-image": {Image: "nowhere/gdask"}}

	for _, test := range cases {
		pool := newPool(test.name, "sleep 1000")
		if test.change != nil {
			test.change(&pool)
		}
		if err := m.Submit(t.Context(), pool, newJobs(1, 1)); err != nil {
			t.Fatal(err)
		}
	}

	for _, test := range cases {
		t.Run(test.name, func(t *testing.T) {
			if test.end != "" {
				j := await(t, m, test.name, "the start", allInState(clustermanager.Running))[0]
				c.Kubectl(strings.Fields(strings.ReplaceAll(test.end, "POD", podName(test.name, j.ID)))...)
			}

			await(t, m, test.name, fmt.Sprintf("%+v", test.want), func(jobs []status) bool {
				got := jobs[0]
				return got.State == test.want.State && got.Cause == test.want.Cause && got.ExitCode == test.want.ExitCode &&
					strings.HasPrefix(got.Reason, "pod "+test.name+"-job-1: ") && strings.Contains(got.Reason, test.want.Reason)
			})
		})
	}
}

// Evict the pod as kubectl drain does. The worker gets time to transfer its results.
func testEviction(t *testing.T, c *kubernetestest.Cluster, m *manager) {
	t.Helper()

	release := filepath.Join(t.TempDir(), "release")
	eviction := filepath.Join(t.TempDir(), "eviction.json")
	pool := newPool("is-evicted", `trap "" TERM; echo ready; while [ ! -e `+release+` ]; do sleep 0.1; done`)
	if err := m.Submit(t.Context(), pool, newJobs(1, 1)); err != nil {
		t.Fatal(err)
	}
	awaitLine(t, m, pool.ID, "job-1", "ready")

	name := podName(pool.ID, "job-1")
	if err := os.WriteFile(eviction, []byte(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "`+name+`"}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Kubectl("create", "--raw=/api/v1/namespaces/default/pods/"+name+"/eviction", "--filename="+eviction)

	await(t, m, pool.ID, "the reason", func(jobs []clustermanager.JobStatus) bool {
		return jobs[0].State == clustermanager.Running && strings.Contains(jobs[0].Reason, "EvictionByEvictionAPI")
	})

	if err := os.WriteFile(release, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if j := await(t, m, pool.ID, "the end", allInState(clustermanager.Ended))[0]; j.Cause != clustermanager.Preempted {
		t.Errorf("got %+v, want %s", j, clustermanager.Preempted)
	}
}

func testWatchStart(t *testing.T, c *kubernetestest.Cluster, m *manager) {
	t.Helper()
	pool := newPool("is-watched", "exec sleep 1000")
	if err := m.Submit(t.Context(), pool, newJobs(1, 1)); err != nil {
		t.Fatal(err)
	}
	await(t, m, pool.ID, "the start", allInState(clustermanager.Running))

	kubectl, err := exec.LookPath("kubectl")
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	slow := `#!/bin/sh
case "$*" in *--watch*) until [ -e ` + dir + `/deleted ]; do sleep 0.1; done; esac
exec ` + kubectl + ` "$@"
`
	if err := os.WriteFile(filepath.Join(dir, "kubectl"), []byte(slow), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+string(filepath.ListSeparator)+os.Getenv("PATH"))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	changed := make(chan struct{})
	watched := make(chan error, 1)
	go func() {
		watched <- m.Watch(ctx, func() {
			select {
			case changed <- struct{}{}:
			case <-ctx.Done():
			}
		})
	}()

	<-changed
	name := podName(pool.ID, "job-1")
	c.Kubectl("delete", "pod", name, "--grace-period=1") // blocks until the pod is gone

	if err := os.WriteFile(filepath.Join(dir, "deleted"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	select {
	case <-changed:
	case <-ctx.Done():
		t.Error("nobody learns that the pod was deleted")
	}

	cancel()
	if err := <-watched; err != nil {
		t.Error(err)
	}
}

// An abandoned call may still have reached the server.
func testHangingServer(t *testing.T, c *kubernetestest.Cluster, m *manager) {
	t.Helper()

	pool := newPool("hangs", "exec sleep 1000")
	jobs := newJobs(1, 2)
	settings, err := m.config.settingsOf("")
	if err != nil {
		t.Fatal(err)
	}

	c.Freeze()

	late := errors.New("no answer")
	for range 2 {
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, late)
		err := m.create(ctx, settings, pool, jobs)
		cancel()
		if !errors.Is(err, late) {
			t.Fatalf("got %v, want %v", err, late)
		}
	}

	c.Thaw()
	if err := m.Submit(t.Context(), pool, jobs); err != nil {
		t.Fatal(err)
	}

	await(t, m, pool.ID, "the start of two jobs alone", func(list []clustermanager.JobStatus) bool {
		return allInState(clustermanager.Running)(list) && len(list) == 2
	})
}

func testCleanUp(t *testing.T, c *kubernetestest.Cluster, m *manager) {
	t.Helper()

	done := newPool("left-ended", "exit 0")
	waiting := newPool("left-waiting", "exit 0")
	waiting.Threads = 5 // more than any node has

	for _, pool := range []clustermanager.Pool{done, waiting} {
		if err := errors.Join(m.Submit(t.Context(), pool, newJobs(1, 1)), m.applySecret(t.Context(), pool)); err != nil {
			t.Fatal(err)
		}
	}

	c.Kubectl("wait", "pod/left-ended-job-1", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=1m")

	for _, step := range []struct {
		after time.Duration
		want  string
	}{
		{0, "pod/left-ended-job-1 pod/left-waiting-job-1 secret/left-ended secret/left-waiting"},
		{2 * time.Hour, "pod/left-waiting-job-1 secret/left-waiting"},
		{25 * time.Hour, ""},
	} {
		newTestManager(t).cleanUp(t.Context(), time.Now().Add(step.after))
		if step.after > 0 {
			c.Kubectl("wait", "pod/left-ended-job-1", "--for=delete", "--timeout=1m")
		}

		left := c.Kubectl("get", "pods,secrets", "--output=name", "--selector=gdask/pool in (left-ended, left-waiting)")
		if got := strings.Join(strings.Fields(left), " "); got != step.want {
			t.Errorf("after %v there are %q, want %q", step.after, got, step.want)
		}
	}
}

// testPermissions runs every operation as a user with only the required permissions.
func testPermissions(t *testing.T, c *kubernetestest.Cluster, _ *manager) {
	t.Helper()

	config, err := os.ReadFile(os.Getenv("KUBECONFIG"))
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(t.TempDir(), "kubeconfig")
	if err := os.WriteFile(path, bytes.Replace(config, []byte(`"token":`), []byte(`"as":"limited","token":`), 1), 0o600); err != nil {
		t.Fatal(err)
	}

	m := newTestManager(t)
	pool := newPool("rights", "echo hello; exec sleep 1000")

	t.Setenv("KUBECONFIG", path)
	if err := m.Check(t.Context(), pool); err == nil ||
		!strings.Contains(err.Error(), "; gdask needs permission to "+requiredPermissions) {
		t.Errorf("without rights: got %v", err)
	}

	admin := filepath.Join(t.TempDir(), "admin")
	if err := os.WriteFile(admin, config, 0o600); err != nil {
		t.Fatal(err)
	}

	for _, right := range [][2]string{{"create,get,list,watch,delete", "pods"}, {"get", "pods/log"}, {"create,patch,delete", "secrets"}} {
		name := strings.ReplaceAll(right[1], "/", "-")
		c.Kubectl("--kubeconfig="+admin, "create", "role", name, "--verb="+right[0], "--resource="+right[1])
		c.Kubectl("--kubeconfig="+admin, "create", "rolebinding", name, "--role="+name, "--user=limited")
	}

	if err := errors.Join(m.Check(t.Context(), pool), m.Submit(t.Context(), pool, newJobs(1, 1))); err != nil {
		t.Fatal(err)
	}

	await(t, m, pool.ID, "the start", allInState(clustermanager.Running))
	awaitLine(t, m, pool.ID, "job-1", "hello")
	if secrets := c.Kubectl("--kubeconfig="+admin, "get", "secrets", "--output=name", "--selector=gdask/pool="+pool.ID); secrets != "" {
		t.Errorf("all pods have started, and there are still\n%s", secrets)
	}
	if err := errors.Join(m.Cancel(t.Context(), pool.ID, []string{"job-1"}, time.Second), m.Close(t.Context())); err != nil {
		t.Error(err)
	}
}

func testErrors(t *testing.T, c *kubernetestest.Cluster, _ *manager) {
	t.Helper()

	c.Kubectl("create", "namespace", "limited")
	limits := filepath.Join(t.TempDir(), "limits.json")
	if err := os.WriteFile(limits, []byte(`{"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "default"},
		"spec": {"limits": [{"type": "Container", "default": {"memory": "1Gi"}}]}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Kubectl("create", "--namespace=limited", "--filename="+limits)

	pool := newPool("gdask-1", "exec sleep 1000")
	for name, test := range map[string]struct {
		change func(*config, *clustermanager.Pool)
		want   string
	}{
		"nothing": {func(*config, *clustermanager.Pool) {}, ""},
		"unknown namespace": {
			func(c *config, _ *clustermanager.Pool) { c.Namespace = "physics" }, `namespaces "physics" not found; create the namespace or choose a different one`,
		},
		"unknown context": {
			func(c *config, _ *clustermanager.Pool) { c.Context = "cloud" }, "context \"cloud\" does not exist; run \"kubectl config get-contexts\" to list",
		},
		"a field's name": {func(c *config, _ *clustermanager.Pool) {
			c.Pod = map[string]any{"spec": map[string]any{"nodeselector": 1}}
		}, `unknown field "spec.nodeselector"; fix pod in`},
		"an invalid value": {func(c *config, _ *clustermanager.Pool) {
			c.Pod = map[string]any{"metadata": map[string]any{"labels": map[string]any{"a": "b c"}}}
		}, "metadata.labels: Invalid value"},
		"no memory limit":                 {func(_ *config, p *clustermanager.Pool) { p.Memory = 0 }, "no memory limit"},
		"a memory limit of the namespace": {func(c *config, p *clustermanager.Pool) { c.Namespace, p.Memory = "limited", 0 }, ""},
		"no image of a pool":              {func(c *config, _ *clustermanager.Pool) { c.Image = "" }, "has no image; set image"},
	} {
		m := newTestManager(t)
		p := pool
		test.change(m.config, &p)
		if err := m.Check(t.Context(), p); (err == nil) != (test.want == "") ||
			(err != nil && !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
	}

	t.Setenv("KUBECONFIG", "/dev/null") // for this test only
	if err := newTestManager(t).Check(t.Context(), pool); !errors.Is(err, errNoCluster) {
		t.Errorf("without a cluster: got %v", err)
	}

	t.Setenv("PATH", "/nowhere")
	if err := newTestManager(t).Check(t.Context(), pool); !errors.Is(err, errNoProgram) {
		t.Errorf("without kubectl: got %v", err)
	}
}
