package ssh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/process"
)

const (
	// maxHosts is the maximum number of hosts tried for one job.
	maxHosts = 3

	// limitGrace is the delay between SIGTERM and SIGKILL when a job reaches its time limit.
	limitGrace = 30 * time.Second

	// killTimeout is how long to wait for a host to kill a job before closing the connection.
	killTimeout = 5 * time.Second
)

// job tracks a remote process from host selection until it exits. Each job is run by one
// goroutine.
type job struct {
	pool          clustermanager.Pool
	job           clustermanager.Job
	executable    string          // path on the hosts; "" to copy the local program
	hosts         []*host         // candidate hosts
	start         context.Context // cancelled when the job is asked to stop
	cancel        context.CancelFunc
	stopRequested chan struct{} // signals a stop request; capacity 1
	done          chan struct{} // closed when the job finishes

	// The table's lock guards the fields below.
	status  clustermanager.JobStatus
	cause   clustermanager.Cause // reason for the stop request; "" if none
	killAt  time.Time            // kill deadline after a stop request
	session *session             // latest session; nil before the first
}

// Status implements clustermanager.TableJob.
func (j *job) Status() clustermanager.JobStatus { return j.status }

// LastLines implements clustermanager.TableJob. Output from ssh before the job started is
// reported in the status's Reason instead.
func (j *job) LastLines() []string {
	if j.session == nil || !j.session.working.Load() {
		return nil
	}
	return j.session.process.LastLines()
}

// Done implements clustermanager.TableJob.
func (j *job) Done() <-chan struct{} { return j.done }

// Kill implements clustermanager.TableJob. It closes the connection, which terminates the job.
func (j *job) Kill() {
	if j.session != nil {
		j.session.process.Kill()
	}
}

// End implements clustermanager.TableJob.
func (j *job) End(cause clustermanager.Cause, grace time.Duration) {
	at := time.Now().Add(grace)
	if j.cause != "" && !at.Before(j.killAt) {
		return // already requested
	}

	j.cause = cmp.Or(j.cause, cause)
	j.killAt = at
	j.cancel()

	select {
	case j.stopRequested <- struct{}{}:
	default:
	}
}

// run starts a job and waits for it to finish.
func (m *manager) run(j *job) {
	defer close(j.done)
	defer j.cancel()

	h, s, err := m.startOnAnyHost(j)
	result := clustermanager.JobStatus{Cause: clustermanager.Failed}
	if err != nil {
		result.Reason = err.Error()
	} else {
		result = m.await(j, s)
		s.close()
	}

	m.Lock()
	defer m.Unlock()

	if h != nil {
		h.jobs--
		if result.Cause == clustermanager.NodeLost && j.cause == "" {
			h.avoidUntil = time.Now().Add(hostCooldown)
		}
	}

	j.status.State = clustermanager.Ended
	j.status.Reason = result.Reason
	j.status.Cause = cmp.Or(j.cause, result.Cause)
	j.status.ExitCode = result.ExitCode

	if j.cause != "" {
		j.status.ExitCode = 0
	}
	m.Notify()
}

// startOnAnyHost starts a job's process on the first host that works. On success, the
// caller must later decrement the host's job count. On error, the host is nil.
func (m *manager) startOnAnyHost(j *job) (*host, *session, error) {
	var tried []*host
	var reasons []string
	for len(tried) < maxHosts {
		h := m.acquireHost(j, tried)
		if h == nil {
			break
		}

		s, err := m.startOn(j, h)
		if err == nil {
			return h, s, nil
		}

		isNew := m.releaseHost(h, j.start.Err() == nil)
		if j.start.Err() != nil {
			return nil, nil, errors.New("cancelled before the process started")
		}

		err = m.client.explain(h.name, err)
		if isNew && len(j.hosts) > 1 {
			m.log.Warn("failed to start worker on host, temporarily preferring other hosts",
				"for", hostCooldown, "error", err)
		}
		tried = append(tried, h)
		reasons = append(reasons, err.Error())
	}

	return nil, nil, errors.New(strings.Join(reasons, "; "))
}

// acquireHost chooses the next host for a job, or returns nil if none is left.
func (m *manager) acquireHost(j *job, tried []*host) *host {
	m.Lock()
	defer m.Unlock()

	h := chooseHost(j.hosts, tried, time.Now())
	if h != nil {
		h.jobs++
		j.status.Host = h.name
		j.status.Reason = "logging in to " + h.name
		m.Notify()
	}
	return h
}

// releaseHost releases a host that will not run the job. If hasFailed is set, the host
// is avoided for a while, and isNew reports whether that is a change.
func (m *manager) releaseHost(h *host, hasFailed bool) (isNew bool) {
	m.Lock()
	defer m.Unlock()

	h.jobs--
	if hasFailed {
		isNew = time.Now().After(h.avoidUntil)
		h.avoidUntil = time.Now().Add(hostCooldown)
	}
	return isNew
}

// startOn starts a job's process on a host.
func (m *manager) startOn(j *job, h *host) (*session, error) {
	select {
	case h.logins <- struct{}{}:
	case <-j.start.Done():
		return nil, j.start.Err()
	}

	logger := clustermanager.JobLogger(m.output, j.job.Worker)
	printer := clustermanager.JobPrinter(m.output, j.job.Worker)
	s, err := m.client.open(h.name, logger, printer)
	if err == nil {
		m.Change(func() { j.session = s })
		_, err = s.query(j.start, readyQuery)
	}
	<-h.logins

	if err == nil {
		err = m.execute(j, h, s)
	}

	if err != nil && s != nil {
		s.close()
	}
	return s, err
}

// execute starts a job's process in an open session.
func (m *manager) execute(j *job, h *host, s *session) error {
	path, err := m.remotePath(j, s, h)
	if err != nil {
		return err
	}

	line, err := startJob(path, j.pool, j.job)
	if err != nil {
		return err
	}

	s.working.Store(true)

	// From here on, the job is stopped by signaling its process.
	reply, err := s.query(context.WithoutCancel(j.start), line)
	if err != nil {
		return err
	}

	pid, err := strconv.Atoi(reply)
	if err != nil {
		return fmt.Errorf("expected a process ID from the host, got %q", reply)
	}

	m.Change(func() {
		j.status.State = clustermanager.Running
		j.status.Pid = pid
		j.status.Reason = ""
		if j.pool.TimeLimit > 0 {
			j.status.Deadline = time.Now().Add(j.pool.TimeLimit)
		}
	})

	return nil
}

// await waits for a job's process to exit and returns its status. It stops the process on
// request or when the time limit expires.
func (m *manager) await(j *job, s *session) clustermanager.JobStatus {
	// The timers start out stopped, and are armed when they are needed.
	limit := time.NewTimer(time.Hour)
	kill := time.NewTimer(time.Hour)
	abandon := time.NewTimer(time.Hour)
	for _, t := range []*time.Timer{limit, kill, abandon} {
		t.Stop()
		defer t.Stop()
	}

	if j.pool.TimeLimit > 0 {
		limit.Reset(j.pool.TimeLimit)
	}

	pid := j.status.Pid // written only by this goroutine
	terminated := false
	for {
		select {
		case reply, ok := <-s.replies:
			if !ok {
				return lostConnection(j.status.Host, s)
			}
			s.close()
			return exitStatus(reply, s.process.LastLines())
		case <-limit.C:
			m.Change(func() { j.End(clustermanager.TimeLimit, limitGrace) })
		case <-j.stopRequested:
			if !terminated {
				_ = s.send(fmt.Sprintf("kill -TERM %d", pid))
				terminated = true
			}
			m.Change(func() { kill.Reset(time.Until(j.killAt)) })
		case <-kill.C:
			_ = s.send(fmt.Sprintf("kill -KILL %d", pid)) // the shell then kills the rest of the process group
			abandon.Reset(killTimeout)
		case <-abandon.C:
			s.process.Kill()
		}
	}
}

// maxSignal is the highest standard signal number. Shells report death by signal as 128
// plus the signal number.
const maxSignal = 31

// exitStatus converts a shell exit code to a job status.
func exitStatus(reply string, lastLines []string) clustermanager.JobStatus {
	code, err := strconv.Atoi(reply)
	exit := process.Exit{Code: code, Stderr: lastLines}
	switch {
	case err != nil:
		return clustermanager.JobStatus{Cause: clustermanager.Failed, Reason: "invalid exit code " + strconv.Quote(reply)}
	case code == 0:
		return clustermanager.JobStatus{Cause: clustermanager.Succeeded, Reason: exit.String()}
	case code > 128 && code <= 128+maxSignal:
		exit.Code = -1
		exit.Signal = syscall.Signal(code - 128).String()
	}

	s := clustermanager.JobStatus{Cause: clustermanager.Failed, Reason: exit.String(), ExitCode: exit.Code}
	if exit.OutOfMemory(0) {
		s.Cause = clustermanager.OutOfMemory
		s.ExitCode = 0
	}
	return s
}

// lostConnection returns the status of a job whose connection was lost. If the host is
// still up, the job exits on its own.
func lostConnection(host string, s *session) clustermanager.JobStatus {
	s.close()
	return clustermanager.JobStatus{
		Cause:  clustermanager.NodeLost,
		Reason: fmt.Sprintf("lost connection to %s: ssh exited with %v", host, s.process.Exit()),
	}
}
