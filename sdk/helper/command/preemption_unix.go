//go:build unix

package command

import (
	"bytes"
	"context"
	"os/exec"
	"time"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
)

const scontrolTimeout = 30 * time.Second

var (
	cancelledStep = lazyregexp.New(`\*\*\* STEP \S+ ON \S+ CANCELLED AT `)
	preemptTime   = lazyregexp.New(`\bPreemptTime=\d`)
)

func reportsCancelledStep(output []byte) bool {
	return bytes.Contains(output, []byte("*** STEP ")) && cancelledStep().Match(output)
}

// checkPreemption returns ErrInterrupted if preemption ended one of the command's job steps. When a
// partition's GraceTime begins, Slurm signals only the steps, so its message is the only evidence.
func (p *running) checkPreemption(ctx context.Context, c *Command) error {
	if !p.stepCancelled && !reportsCancelledStep(p.stderrFileTail()) {
		return nil
	}

	job := toMap(c.Environment)["SLURM_JOB_ID"]
	if job == "" || c.Script != "" {
		return nil
	}

	// A script may also cancel its own step, or print an old log.
	ctx, cancel := context.WithTimeout(ctx, scontrolTimeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, "scontrol", "show", "job", job)
	cmd.Env = process.WithOverrides(c.Environment, map[string]string{"SLURM_TIME_FORMAT": "standard"})
	cmd.WaitDelay = time.Second
	output, err := cmd.Output()
	if err != nil {
		detail := "Slurm cancelled a job step, and scontrol could not tell whether it was preempted (" +
			err.Error() + "); retry the task"
		return &Error{ExitCode: 1, Status: "unfinished", Detail: shorten(detail)}
	}

	if preemptTime().Match(output) {
		return ErrInterrupted
	}
	return nil
}
