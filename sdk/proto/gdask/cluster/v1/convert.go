package clusterv1

import (
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// NewPool converts a pool to its protobuf form.
func NewPool(p clustermanager.Pool) *Pool {
	return &Pool{
		Id:          p.ID,
		Name:        p.Name,
		Command:     p.Command,
		Env:         p.Env,
		Threads:     int32(p.Threads),
		Memory:      p.Memory,
		TimeLimitMs: p.TimeLimit.Milliseconds(),
		AvoidHosts:  p.AvoidHosts,
	}
}

// Value converts x to a clustermanager.Pool.
func (x *Pool) Value() clustermanager.Pool {
	return clustermanager.Pool{
		ID:         x.GetId(),
		Name:       x.GetName(),
		Command:    x.GetCommand(),
		Env:        x.GetEnv(),
		Threads:    int(x.GetThreads()),
		Memory:     x.GetMemory(),
		TimeLimit:  time.Duration(x.GetTimeLimitMs()) * time.Millisecond,
		AvoidHosts: x.GetAvoidHosts(),
	}
}

// NewJob converts a job to its protobuf form.
func NewJob(j clustermanager.Job) *Job { return &Job{Id: j.ID, Worker: j.Worker, Env: j.Env} }

// Value converts x to a clustermanager.Job.
func (x *Job) Value() clustermanager.Job {
	return clustermanager.Job{ID: x.GetId(), Worker: x.GetWorker(), Env: x.GetEnv()}
}

// NewJobStatus converts a job status to its protobuf form.
func NewJobStatus(s clustermanager.JobStatus) *JobStatus {
	out := &JobStatus{
		Id:       s.ID,
		State:    string(s.State),
		Reason:   s.Reason,
		Cause:    string(s.Cause),
		ExitCode: int32(s.ExitCode),
		Host:     s.Host,
		Pid:      int32(s.Pid),
	}
	if !s.Deadline.IsZero() {
		out.DeadlineMs = s.Deadline.UnixMilli()
	}
	return out
}

// Value converts x to a clustermanager.JobStatus.
func (x *JobStatus) Value() clustermanager.JobStatus {
	s := clustermanager.JobStatus{
		ID:       x.GetId(),
		State:    clustermanager.JobState(x.GetState()),
		Reason:   x.GetReason(),
		Cause:    clustermanager.Cause(x.GetCause()),
		ExitCode: int(x.GetExitCode()),
		Host:     x.GetHost(),
		Pid:      int(x.GetPid()),
	}
	if ms := x.GetDeadlineMs(); ms != 0 {
		s.Deadline = time.UnixMilli(ms)
	}
	return s
}
