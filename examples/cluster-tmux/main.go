//go:build unix

// Command gdask-plugin-cluster-tmux is a cluster manager that runs each worker in a tmux
// session, so that users can attach and watch it.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/clustermanager"
)

// manager runs one tmux server per pool and one session per job. All job state lives in
// tmux, so it survives a plugin restart.
type manager struct {
	pools sync.Map // set of pool IDs
}

// Submit starts jobs. A pool's first job starts the tmux server. Sessions inherit the
// server's environment, which keeps the pool's secrets off the command line.
func (m *manager) Submit(ctx context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	m.pools.Store(pool.ID, true)

	for _, job := range jobs {
		args := []string{"start-server", ";", "set-option", "-g", "remain-on-exit", "on", ";"}
		args = append(args, "new-session", "-d", "-s", job.ID, "env")
		cmd := tmux(ctx, pool.ID, slices.Concat(args, environ(job.Env), pool.Command)...)
		cmd.Env = append(os.Environ(), environ(pool.Env)...)

		out, err := cmd.CombinedOutput()
		switch {
		case strings.Contains(string(out), "duplicate session"): // gdask retried an earlier call
		case err != nil:
			return fmt.Errorf("failed to start tmux session: %w: %s", err, out)
		default:
			fmt.Fprintf(os.Stderr, "to watch worker %s, run: tmux -L %s attach -t %s\n", job.Worker, pool.ID, job.ID)
		}
	}

	return nil
}

// List returns all jobs in a pool. It includes finished jobs, because sessions remain
// after their processes exit.
func (m *manager) List(ctx context.Context, pool string) (jobs []clustermanager.JobStatus, err error) {
	const format = "#{session_name} #{pane_pid} #{pane_dead} #{pane_dead_signal}-#{pane_dead_status}"
	out, err := tmux(ctx, pool, "list-panes", "-a", "-F", format).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && isServerDown(failed.Stderr) {
		return nil, nil // no server means no running jobs
	}

	for line := range strings.Lines(string(out)) {
		fields := strings.Split(strings.TrimSpace(line), " ")
		job := clustermanager.JobStatus{ID: fields[0], State: clustermanager.Running}
		job.Pid, _ = strconv.Atoi(fields[1])
		if fields[2] == "1" {
			job.State = clustermanager.Ended
		}

		signal, code, _ := strings.Cut(fields[3], "-")
		switch {
		case signal == "" && code == "": // exit status unknown
		case signal == "" && code == "0":
			job.Cause = clustermanager.Succeeded
		default:
			job.Cause = clustermanager.Failed
			job.ExitCode, _ = strconv.Atoi(code)
		}

		jobs = append(jobs, job)
	}

	return jobs, err
}

// isServerDown reports whether a tmux error message means that the server is not running.
func isServerDown(message []byte) bool {
	return strings.Contains(string(message), "no server running") || strings.Contains(string(message), "No such file")
}

// Cancel sends SIGTERM to jobs and kills them after the grace period.
func (m *manager) Cancel(ctx context.Context, pool string, ids []string, grace time.Duration) error {
	time.AfterFunc(grace, func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_ = m.signal(ctx, pool, ids, syscall.SIGKILL) // gdask retries Cancel if a job survives
	})
	return m.signal(ctx, pool, ids, syscall.SIGTERM)
}

// signal sends a signal to each of the given jobs that is still running.
func (m *manager) signal(ctx context.Context, pool string, ids []string, signal syscall.Signal) error {
	jobs, err := m.List(ctx, pool)
	for _, job := range jobs {
		if job.State == clustermanager.Running && slices.Contains(ids, job.ID) {
			err = errors.Join(err, syscall.Kill(job.Pid, signal))
		}
	}
	return err
}

// Logs returns the last lines of a job's output.
func (m *manager) Logs(ctx context.Context, pool, id string, lines int) ([]string, error) {
	out, err := tmux(ctx, pool, "capture-pane", "-p", "-J", "-S", "-", "-t", id).Output()
	all := strings.Split(strings.TrimRight(string(out), "\n"), "\n")
	return all[max(0, len(all)-lines):], err
}

// Close stops the tmux servers. It is called after all jobs have been cancelled.
func (m *manager) Close(ctx context.Context) error {
	var errs []error
	for pool := range m.pools.Range {
		if out, err := tmux(ctx, pool.(string), "kill-server").CombinedOutput(); err != nil && !isServerDown(out) {
			errs = append(errs, fmt.Errorf("%w: %s", err, out))
		}
	}
	return errors.Join(errs...)
}

func tmux(ctx context.Context, server string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "tmux", append([]string{"-L", server, "-f", "/dev/null"}, args...)...)
}

func environ(env map[string]string) (list []string) {
	for name, value := range env {
		list = append(list, name+"="+value)
	}
	return list
}

func main() {
	build := func(*struct{}) (*manager, error) { return new(manager), nil }
	sdk.Serve(clustermanager.New("tmux", build, clustermanager.Version("0.1.0")))
}
