package suite

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	clusterv1 "github.com/gdask/gdask/sdk/proto/gdask/cluster/v1"
)

// jobScript is the script that the suite's jobs run instead of a worker. It logs events
// to a file, and exits when that file is removed.
const jobScript = `
say() { echo "$SUITE_JOB $1" >> "$SUITE_FILE"; }
trap 'say terminated; [ -n "$SUITE_STUBBORN" ] || exit 0' TERM
say "started $SUITE_POOL"
echo "first line"
echo "hello from $SUITE_JOB"
[ -z "$SUITE_EXIT" ] || exit "$SUITE_EXIT"
while [ -e "$SUITE_FILE" ]; do sleep 0.05; done
`

// jobs submits jobs through a plugin and observes them.
type jobs struct {
	client clusterv1.ClusterClient
	pool   *clusterv1.Pool
	file   string
}

// newJobs returns a pool of jobs with the given environment variables.
func (p *plugin) newJobs(e *env, pool string, variables map[string]string) (*jobs, error) {
	j := &jobs{client: clusterv1.NewClusterClient(p.conn), file: filepath.Join(e.directory, "jobs-"+pool)}
	if err := os.WriteFile(j.file, nil, 0o600); err != nil {
		return nil, err
	}

	vars := map[string]string{"SUITE_FILE": j.file, "SUITE_POOL": pool, "SUITE_STUBBORN": "", "SUITE_EXIT": ""}
	maps.Copy(vars, variables)

	// The ID is random, since managers may still see jobs from earlier runs.
	id := "suite-" + strings.ToLower(rand.Text()[:8]) + "-" + pool
	j.pool = &clusterv1.Pool{Id: id, Name: pool, Command: []string{"/bin/sh", "-c", jobScript}, Env: vars, Threads: 1}
	return j, nil
}

func newSuiteJob(id string) *clusterv1.Job {
	return &clusterv1.Job{Id: id, Worker: "worker-" + id, Env: map[string]string{"SUITE_JOB": id}}
}

func (j *jobs) submit(ctx context.Context, ids ...string) error {
	ctx, cancel := withTimeout(ctx, "Submit")
	defer cancel()

	r := &clusterv1.SubmitRequest{Pool: j.pool}
	for _, id := range ids {
		r.Jobs = append(r.Jobs, newSuiteJob(id))
	}

	if _, err := j.client.Submit(ctx, r); err != nil {
		return fmt.Errorf("Submit(%q): %w", ids, err)
	}
	return nil
}

func (j *jobs) cancel(ctx context.Context, grace time.Duration, ids ...string) error {
	ctx, cancel := withTimeout(ctx, "Cancel")
	defer cancel()

	request := &clusterv1.CancelRequest{Pool: j.pool.Id, Jobs: ids, GraceMs: grace.Milliseconds()}
	if _, err := j.client.Cancel(ctx, request); err != nil {
		return fmt.Errorf("Cancel(%q): %w", ids, err)
	}
	return nil
}

// status returns a job's status from List, or nil if it is not listed.
func (j *jobs) status(ctx context.Context, id string) (*clusterv1.JobStatus, error) {
	ctx, cancel := withTimeout(ctx, "List")
	defer cancel()

	r, err := j.client.List(ctx, &clusterv1.ListRequest{Pool: j.pool.Id})
	if err != nil {
		return nil, fmt.Errorf("List: %w", err)
	}

	validStates := []string{
		string(clustermanager.Queued), string(clustermanager.Starting),
		string(clustermanager.Running), string(clustermanager.Ended),
	}

	var found *clusterv1.JobStatus
	for _, s := range r.Jobs {
		if !slices.Contains(validStates, s.State) {
			return nil, fmt.Errorf("List reports job %q as %q, want queued, starting, running or ended", s.Id, s.State)
		}

		if s.Id != id {
			continue
		}

		if found != nil {
			return nil, fmt.Errorf("List returned job %q twice", id)
		}
		found = s
	}

	return found, nil
}

// loggedEvents returns the lines that the jobs have logged so far, such as "1 started pool".
func (j *jobs) loggedEvents() ([]string, error) {
	text, err := os.ReadFile(j.file)
	return strings.Split(strings.TrimSpace(string(text)), "\n"), err
}

// await waits until a job has logged line.
func (j *jobs) await(ctx context.Context, line string) error {
	return eventually(ctx, func() error {
		lines, err := j.loggedEvents()
		if err != nil || slices.Contains(lines, line) {
			return err
		}
		return fmt.Errorf("the jobs did not log %q, only %q; the suite's jobs must run on this machine", line, lines)
	})
}

// start submits a job and waits until it is running.
func (j *jobs) start(ctx context.Context, id string) error {
	if err := j.submit(ctx, id); err != nil {
		return err
	}
	return j.await(ctx, id+" started "+j.pool.Name)
}

// waitForExit waits until job 1 is unlisted or listed as ended, and returns its last status.
func (j *jobs) waitForExit(ctx context.Context) (last *clusterv1.JobStatus, err error) {
	err = eventually(ctx, func() error {
		s, err := j.status(ctx, "1")
		if err == nil && s != nil && s.State != string(clustermanager.Ended) {
			err = fmt.Errorf("List reports job %q as %s, want ended", s.Id, s.State)
		}
		last = s
		return err
	})
	return last, err
}

// runJob starts a job through the plugin, cancels it and waits for it to exit.
func (p *plugin) runJob(ctx context.Context, e *env) error {
	j, err := p.newJobs(e, "work", nil)
	if err != nil {
		return err
	}
	if err := j.start(ctx, "1"); err != nil {
		return err
	}

	if err := j.cancel(ctx, waitTimeout(ctx), "1"); err != nil {
		return err
	}

	_, err = j.waitForExit(ctx)
	return errors.Join(err, os.Remove(j.file))
}
