package calls

import (
	"context"

	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// ExecuteExcept makes every task go through execute, except those of the given program,
// whose host wraps them itself. Each slot calls execute for one task at a time.
// ExecuteExcept must be called before the first run.
func (s *Sender) ExecuteExcept(program string, execute func(ctx context.Context, r *exec.Run) (any, error)) {
	s.sendsOrigins = true
	if s.executor.HasExecute() {
		s.executor.SetInnerExecute(execute)
		return
	}

	s.executor.SetExecute(execute)
	s.executor.SetRemote(exceptProgram{Sender: s, program: program})
}

// exceptProgram is a Sender that skips Execute for one program.
type exceptProgram struct {
	*Sender
	program string
}

// RunInSlot implements exec.Remote.
func (s exceptProgram) RunInSlot(r *exec.Run) {
	switch {
	case r.Message().Program != s.program && r.Runtime() != exec.RuntimePython: // it may name an environment
		s.execute([]*exec.Run{r})
	case s.nextIsAlone(r.Message().Program):
		s.call([]*exec.Run{r})
	default:
		s.call(s.executor.TakeWaiting(r))
	}
}
