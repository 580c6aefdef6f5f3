//go:build unix

package command

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/task"
)

const (
	// requeueDelay is the time from a request to be requeued until SIGTERM, in which most scripts exit by themselves.
	requeueDelay = time.Second

	// killWait is the time from that SIGTERM until SIGKILL. It is Slurm's default.
	killWait = 30 * time.Second

	slurmTimeout = 30 * time.Second
)

// errRequeued is not an ErrInterrupted, after which the scheduler waits for the worker to leave.
var errRequeued = fmt.Errorf("the command asked to be requeued: %w", task.ErrReschedule)

// The processes to which a signal goes, as in the requests of the wrapper of scancel.
const (
	toScript = "script"
	toSteps  = "steps"
	toAll    = "all"
)

// A jobWatch does for one run of a command what Slurm does for a job. Its goroutine owns the fields until finish is called.
type jobWatch struct {
	*slurmJob
	c *Command
	p *running

	read     int       // bytes of the file of requests that have been handled
	outcome  error     // set by the first request that stops the command
	stopAt   time.Time // when that request takes effect
	warnings []string

	jobLeft   time.Duration // of the worker's job when the command started; 0 if unknown or unlimited
	askAt     time.Time     // when to ask Slurm for jobLeft; zero once it has answered
	signalled bool          // the TimeSignal has been sent
}

// watchJob serves a command's requests and sends its TimeSignal until finish is called. finish returns the
// outcome that the command has asked for, or nil.
func (p *running) watchJob(ctx context.Context, c *Command) (finish func() error) {
	if c.job == nil {
		return func() error { return nil }
	}

	w := &jobWatch{slurmJob: c.job, c: c, p: p, askAt: p.startedAt}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	timer := time.AfterFunc(requestInterval, func() { // short commands need no goroutine
		defer close(done)
		w.run(ctx)
	})

	return func() error {
		cancel()
		if !timer.Stop() {
			<-done
		}

		w.readRequests(ctx)
		if w.read > 0 {
			_ = os.Remove(w.requests) // it is in the temporary directory
		}
		if w.own != "" && bytes.Contains(p.stderrTail(), []byte("invalid job "+w.own)) {
			c.Warn("srun has bypassed gdask's wrapper, probably after a change of PATH; " +
				"call it by its full path, so that the task keeps the ID of its worker's job")
		}
		for _, text := range w.warnings {
			c.Warn(text)
		}
		return w.outcome
	}
}

func (w *jobWatch) run(ctx context.Context) {
	for {
		w.readRequests(ctx)
		if w.outcome != nil {
			w.stop(ctx)
		} else if w.signal.Name != "" && !w.signalled {
			w.sendTimeSignal(ctx)
		}

		if wait.Sleep(ctx, requestInterval) != nil {
			break
		}
	}

	if w.outcome != nil && w.c.TimeLimit != nil {
		w.c.TimeLimit.ResumeTimeLimit()
	}
}

// stop carries out a request to requeue or cancel the command.
func (w *jobWatch) stop(ctx context.Context) {
	// The request came in time. If the limit expired while the command is stopping, the task would fail instead.
	if w.c.TimeLimit != nil {
		w.c.TimeLimit.PauseTimeLimit()
	}
	if !time.Now().Before(w.stopAt) {
		w.p.terminate(ctx, killWait)
	}
}

func (w *jobWatch) readRequests(ctx context.Context) {
	data, _ := os.ReadFile(w.requests) // it exists only after the first request
	complete := bytes.LastIndexByte(data, '\n') + 1
	if complete <= w.read {
		return
	}

	for line := range strings.Lines(string(data[w.read:complete])) {
		switch words := strings.Fields(line); {
		case w.outcome != nil:
		case len(words) == 1 && words[0] == "requeue":
			w.outcome = errRequeued
			w.stopAt = time.Now().Add(requeueDelay)
		case len(words) == 3 && words[0] == "signal" && signalNamed(words[1]) == unix.SIGKILL:
			w.outcome = &Error{ExitCode: 128 + int(unix.SIGTERM), Status: "scancel", Detail: "the command cancelled its own job; other tasks continue"}
		case len(words) == 3 && words[0] == "signal":
			w.send(ctx, words[1], words[2])
		}
	}
	w.read = complete
}

// sendTimeSignal sends the signal if it is due. The worker's job can end before the task's time limit, as
// when both have the longest time that the partition allows.
func (w *jobWatch) sendTimeSignal(ctx context.Context) {
	if w.workerJob != "" && !w.askAt.IsZero() && time.Now().After(w.askAt) {
		w.askAt = time.Now().Add(time.Minute)
		if output, err := askSlurm(ctx, w.environ, "squeue", "--noheader", "--format=%L", "--jobs="+workerJobName()); err == nil {
			w.askAt = time.Time{}
			if left, _ := units.ParseSlurmTime(strings.TrimSpace(string(output))); left > 0 {
				w.jobLeft = left + time.Since(w.p.startedAt)
			}
		}
	}

	var limit time.Duration
	if deadline, ok := ctx.Deadline(); ok { // it moves while the worker is suspended
		limit = deadline.Sub(w.p.startedAt)
	}

	due, isEarly := w.signal.dueAfter(limit, w.jobLeft)
	if due == 0 || time.Since(w.p.startedAt) < due {
		return
	}

	w.signalled = true
	if isEarly {
		w.warnings = append(w.warnings, "--signal came long before the task's time limit, because its worker's job was about to end; "+
			"check that the task has finished its work")
	}
	if w.signal.ToScript {
		w.send(ctx, w.signal.Name, toScript)
	} else {
		w.send(ctx, w.signal.Name, toSteps)
	}
}

func (w *jobWatch) send(ctx context.Context, name, target string) {
	signal := signalNamed(name)
	if signal == 0 || ctx.Err() != nil {
		return
	}

	switch target {
	case toScript:
		if pid := w.scriptProcess(); inSession(pid, w.p.pid) {
			_ = unix.Kill(pid, signal) // it may just have exited
		}
		return
	case toAll:
		w.p.signal(signal)
	}

	w.signalSteps(ctx, w.steps(), signal)
	if w.workerJob == "" && target == toSteps {
		w.warnings = append(w.warnings, "no process got signal "+name+", which is for srun steps, because the worker has no Slurm job; "+
			"to signal the script, write --signal=B:"+name)
	}
}

// steps returns the steps that the prolog has recorded, as JOB.STEP. j may be nil.
func (j *slurmJob) steps() (steps []string) {
	if j == nil {
		return nil
	}

	data, _ := os.ReadFile(j.requests) // it exists only after the first step or request
	for line := range strings.Lines(string(data)) {
		if step, ok := strings.CutPrefix(line, "step "); ok && strings.HasSuffix(step, "\n") {
			steps = append(steps, strings.TrimSpace(step))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(steps)))
}

// signalSteps asks Slurm, since steps are not the worker's descendants, and srun forwards only a few signals.
func (j *slurmJob) signalSteps(ctx context.Context, steps []string, signal unix.Signal) {
	if len(steps) > 0 {
		args := append([]string{"--quiet", "--signal=" + strconv.Itoa(int(signal))}, steps...)
		_, _ = askSlurm(ctx, j.environ, "scancel", args...) // it complains of the steps that are over
	}
}

// scriptProcess returns the process that runs the script. A class may have put a program such as a sandbox
// before it, which the signal would kill.
func (w *jobWatch) scriptProcess() int {
	pid := w.p.pid
	members := listMembers(pid)
	for range members {
		args, _ := procfs.Process(pid).Cmdline()
		extra := len(args) - len(w.c.scriptArgs)
		if w.c.scriptArgs == nil || extra <= 0 || !slices.Equal(args[extra:], w.c.scriptArgs) {
			break
		}

		for child, m := range members {
			if m.parent == pid {
				pid = child
				break
			}
		}
	}
	return pid
}

// signalNamed returns the signal with a name or number, or 0.
func signalNamed(name string) unix.Signal {
	number, _ := strconv.Atoi(name)
	return cmp.Or(unix.Signal(number), unix.SignalNum("SIG"+strings.TrimPrefix(strings.ToUpper(name), "SIG")))
}

// askSlurm runs one of Slurm's commands for the worker, and returns its output.
func askSlurm(ctx context.Context, environ []string, program string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, slurmTimeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, program, args...)

	// The user's defaults, such as SQUEUE_PARTITION, could hide the job.
	cmd.Env = slices.DeleteFunc(slices.Clone(environ), func(entry string) bool {
		return strings.HasPrefix(entry, strings.ToUpper(program)+"_")
	})
	cmd.Env = append(cmd.Env, "SLURM_TIME_FORMAT=standard")
	cmd.WaitDelay = time.Second
	return cmd.Output()
}

// checkRefusedRequeue fails a command that has asked to be requeued without the wrapper. Only Slurm's refusal in stderr shows that.
func (p *running) checkRefusedRequeue(c *Command) error {
	if c.Env[RequeuesEnv] == "" || c.job == nil {
		return nil
	}

	for line := range strings.Lines(string(p.stderrTail())) {
		line = strings.TrimSpace(line)
		refusal, id, _ := strings.Cut(line, " for job ")
		isRefused := strings.HasSuffix(refusal, "Invalid job id specified") || strings.HasSuffix(refusal, "presently disabled")
		if isRefused && id != "" && slices.Contains(c.job.ids, id) {
			return &Error{ExitCode: 1, Status: "unfinished", Detail: shorten(line + "; to requeue a task, call scontrol without a path")}
		}
	}
	return nil
}
