// Package kubernetes implements the built-in cluster manager that runs workers as
// Kubernetes pods, like Dask's KubeCluster:
//
//	cluster: {manager: kubernetes, host: 0.0.0.0, n-workers: 10, threads-per-worker: 4, memory-limit: 8GiB}
//	plugins: {cluster: {kubernetes: {config: {image: registry.example.org/gdask:1.0}}}}
//
// It runs kubectl, so it uses the contexts and credentials in the user's kubeconfig or,
// inside a pod, the pod's service account. The image must contain gdask or this program.
// Pods connect to the scheduler, which is easiest if the scheduler runs in the same
// Kubernetes cluster.
//
// Each worker runs in its own pod, with its pool's thread count, memory limit and time
// limit. Worker options, including the cluster's token, are stored in a Secret that
// exists only while the pool has pending pods.
//
// All job state is stored in Kubernetes: each pod is labeled with its pool and job IDs,
// so a restarted manager or cluster can adopt its jobs. Workers exit when they lose their
// scheduler. The next cluster in the same namespace deletes their leftover objects once
// they are an hour old, or a day old for pods that never started.
package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// Name is the manager's name in configuration.
const Name = "kubernetes"

// jobRetention is how long a finished job stays listed and its pod is kept for inspection.
const jobRetention = 10 * time.Minute

// New returns the manager's class.
func New() *clustermanager.Class {
	return clustermanager.New(Name, newManager, clustermanager.Version("1.0.0"))
}

type manager struct {
	config     *config
	submitting chan struct{} // semaphore held while submitting pods or deleting a Secret

	cleanUpOnce sync.Once // removes leftovers from other clusters

	mu    sync.Mutex // guards the fields below
	pools map[string]*poolState
}

// poolState holds the last known state of a pool.
type poolState struct {
	jobs map[string]*knownJob // by job ID

	// hasSecret is false only if the pool's Secret is known to be deleted.
	hasSecret bool
	submitted time.Time // when pods were last created
	listed    time.Time // when the latest pod list was requested
}

// inUse reports whether the pool may have pods that were not cancelled.
func (s *poolState) inUse() bool {
	for _, j := range s.jobs {
		if j.status.State != clustermanager.Ended && !j.cancelled {
			return true
		}
	}
	return s.submitted.After(s.listed)
}

// knownJob is a job whose pod has been listed.
type knownJob struct {
	pod    pod
	status clustermanager.JobStatus
	seen   time.Time // when the pod was last listed

	cancelled bool
}

var (
	_ clustermanager.Checker   = (*manager)(nil)
	_ clustermanager.Renderer  = (*manager)(nil)
	_ clustermanager.LogReader = (*manager)(nil)
	_ clustermanager.Watcher   = (*manager)(nil)
	_ clustermanager.Closer    = (*manager)(nil)
)

func newManager(c *config) (*manager, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	return &manager{config: c, submitting: make(chan struct{}, 1), pools: map[string]*poolState{}}, nil
}

// pool returns the state of a pool. The caller must hold m.mu.
func (m *manager) pool(id string) *poolState {
	if m.pools[id] == nil {
		// An earlier process may have created the Secret.
		m.pools[id] = &poolState{jobs: map[string]*knownJob{}, hasSecret: true}
	}
	return m.pools[id]
}

// Submit implements clustermanager.Manager. It is idempotent because pod names are unique.
func (m *manager) Submit(ctx context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	settings, err := m.config.settingsOf(pool.Name)
	if err != nil {
		return err
	}

	select {
	case m.submitting <- struct{}{}:
		defer func() { <-m.submitting }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	if err := m.applySecret(ctx, pool); err != nil {
		return err
	}

	for attempt := 1; ; attempt++ {
		known, err := m.listJobs(ctx, pool.ID)
		if err != nil {
			return err
		}

		missing := slices.DeleteFunc(slices.Clone(jobs), func(j clustermanager.Job) bool {
			return slices.ContainsFunc(known, func(k clustermanager.JobStatus) bool { return k.ID == j.ID })
		})
		if len(missing) == 0 {
			return nil
		}

		// An earlier call that appeared to fail may have created some pods since they
		// were listed.
		err = m.create(ctx, settings, pool, missing)
		if err == nil {
			m.cleanUpOnce.Do(func() { m.cleanUp(ctx, time.Now()) })
			return nil
		}
		if attempt == maxAttempts || !strings.Contains(err.Error(), "(AlreadyExists)") {
			return err
		}
	}
}

// maxAttempts is the number of attempts to create pods when some already exist.
const maxAttempts = 3

// applySecret creates the Secret that a pool's pods need in order to start.
func (m *manager) applySecret(ctx context.Context, pool clustermanager.Pool) error {
	m.mu.Lock()
	m.pool(pool.ID).hasSecret = true
	m.mu.Unlock()

	text, err := encode(secretManifest(pool))
	if err != nil {
		return err
	}

	_, err = m.config.kubectl(ctx, text,
		"apply", "--server-side", "--force-conflicts", "--field-manager=gdask", "--filename=-")
	return err
}

// create creates a pod for each job.
func (m *manager) create(ctx context.Context, settings jobSettings, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	pods := make([]map[string]any, len(jobs))
	for i, j := range jobs {
		pods[i] = podManifest(settings, pool, j)
	}

	text, err := encode(pods...)
	if err != nil {
		return err
	}

	_, err = m.config.kubectl(ctx, text, "create", "--filename=-")

	m.mu.Lock()
	defer m.mu.Unlock()

	m.pool(pool.ID).submitted = time.Now()
	return err
}

// Render implements clustermanager.Renderer.
func (m *manager) Render(_ context.Context, pool clustermanager.Pool, job clustermanager.Job) (string, error) {
	settings, err := m.config.settingsOf(pool.Name)
	if err != nil {
		return "", err
	}
	text, err := json.MarshalIndent(podManifest(settings, pool, job), "", "  ")
	return string(text), err
}

// List implements clustermanager.Manager.
func (m *manager) List(ctx context.Context, pool string) ([]clustermanager.JobStatus, error) {
	listedAt := time.Now()
	jobs, err := m.listJobs(ctx, pool)
	if err != nil {
		return nil, err
	}
	m.prunePool(ctx, pool, listedAt)
	return jobs, nil
}

// listJobs returns a pool's jobs, including those whose pods were deleted in the last few
// minutes.
func (m *manager) listJobs(ctx context.Context, pool string) ([]clustermanager.JobStatus, error) {
	listedAt := time.Now()
	pods, err := m.getPods(ctx, poolLabel+"="+pool)
	if err != nil {
		return nil, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	return m.pool(pool).update(pods, listedAt, time.Now()), nil
}

// getPods returns the pods that match a label selector.
func (m *manager) getPods(ctx context.Context, selector string) ([]pod, error) {
	out, err := m.config.kubectl(ctx, "", "get", "pods", "--selector="+selector, "--output=json")
	if err != nil {
		return nil, err
	}

	var list struct {
		Items []pod `json:"items"`
	}
	if err := json.Unmarshal(out, &list); err != nil {
		return nil, fmt.Errorf("parsing kubectl get pods output: %w", err)
	}
	return list.Items, nil
}

// update applies a pod list that was requested at listedAt and received at now, and returns
// the status of all jobs.
func (s *poolState) update(pods []pod, listedAt, now time.Time) []clustermanager.JobStatus {
	s.listed = listedAt

	listed := map[string]bool{}
	for _, p := range pods {
		status := p.jobStatus(now)
		listed[status.ID] = true
		old := s.jobs[status.ID]
		s.jobs[status.ID] = &knownJob{pod: p, status: status, seen: now, cancelled: old != nil && old.cancelled}
	}

	var jobs []clustermanager.JobStatus
	for _, id := range slices.Sorted(maps.Keys(s.jobs)) {
		j := s.jobs[id]
		switch {
		case listed[id] || !j.seen.Before(listedAt): // lists can arrive out of order
		case j.status.State != clustermanager.Ended: // restart the retention period, since the last list may be old
			j.status = j.pod.deleted()
			j.seen = now
		case now.Sub(j.seen) > jobRetention:
			delete(s.jobs, id)
			continue
		}
		jobs = append(jobs, j.status)
	}

	return jobs
}

// Cancel implements clustermanager.Manager.
func (m *manager) Cancel(ctx context.Context, pool string, ids []string, grace time.Duration) error {
	names := make([]string, len(ids))

	m.mu.Lock()
	for i, id := range ids {
		names[i] = podName(pool, id)
		if j := m.pool(pool).jobs[id]; j != nil {
			j.cancelled = true
		}
	}
	m.mu.Unlock()

	graceSeconds := max(int(math.Ceil(grace.Seconds())), 1)
	return m.deleteObjects(ctx, "pods", names, "--grace-period="+strconv.Itoa(graceSeconds))
}

// deleteObjects starts deleting objects of the given kind. It ignores objects that do not exist.
func (m *manager) deleteObjects(ctx context.Context, kind string, names []string, options ...string) error {
	if len(names) == 0 {
		return nil
	}
	args := slices.Concat([]string{"delete", kind, "--ignore-not-found", "--wait=false"}, options, names)
	_, err := m.config.kubectl(ctx, "", args...)
	return err
}

// Logs implements clustermanager.LogReader.
func (m *manager) Logs(ctx context.Context, pool, id string, lines int) ([]string, error) {
	out, err := m.config.kubectl(ctx, "", "logs", podName(pool, id), "--container="+container,
		"--tail="+strconv.Itoa(max(lines, 0)))
	if err != nil && strings.Contains(err.Error(), "is waiting to start") {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	text := strings.TrimRight(string(out), "\n")
	if text == "" {
		return nil, nil
	}
	return strings.Split(text, "\n"), nil
}
