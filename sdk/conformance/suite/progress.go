package suite

import (
	"errors"
	"fmt"
	"os"

	"github.com/gdask/gdask/sdk"
)

// progress records the furthest setup step that any case has completed. If a step has
// never succeeded, it would fail in all other cases too.
type progress struct {
	executed   bool // the file could be executed
	connected  bool // the handshake completed and the suite connected
	configured bool // the plugin accepted its configuration
	started    bool // the plugin started a worker
	tasksFail  bool // a worker failed the simplest task

	description *sdk.Description // nil until a configured plugin has described itself

	program *taskProgram // nil until a case needs it
	store   string       // directory in which workers store it; empty until a worker starts
}

// excludes reports whether r is known not to apply to the plugin.
func (p *progress) excludes(r *rule) bool {
	return r.applies != nil && p.description != nil && !r.applies(*p.description)
}

// needed records the success of a step, or returns its error. If the step has never
// succeeded, the error is a *neededError, since all remaining cases depend on the step.
func needed(succeeded *bool, err error) error {
	if err == nil {
		*succeeded = true
		return nil
	}
	if !*succeeded {
		return &neededError{err}
	}
	return err
}

// neededError is the error of a step that all remaining cases depend on.
type neededError struct{ err error }

func (e *neededError) Error() string { return e.err.Error() }
func (e *neededError) Unwrap() error { return e.err }

// runRules runs the cases, stopping early if a step that they all depend on fails.
func runRules[S T[S]](t S, p Program, rules []rule) {
	reached := &progress{}
	defer func() { _ = os.RemoveAll(reached.store) }()

	for i, r := range rules {
		if reached.excludes(&r) {
			continue
		}

		stop := false
		t.Run(r.name, func(t S) {
			err := r.run(t, p, reached)
			_, stop = errors.AsType[*neededError](err)
		})

		if stop {
			if left := len(rules) - i - 1; left > 0 {
				t.Logf("%s", notRun(left))
			}
			return
		}
	}
}

func notRun(n int) string {
	if n == 1 {
		return "skipped the last case, which depends on the step that failed"
	}
	return fmt.Sprintf("skipped the remaining %d cases, which depend on the step that failed", n)
}
