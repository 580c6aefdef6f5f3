package exec

import "context"

// SetExecute replaces Settings.Execute, for a worker class that is loaded after the
// executor is created. It must be called before the first run.
func (e *Executor) SetExecute(execute func(ctx context.Context, r *Run) (any, error)) {
	e.settings.Execute = execute
}
