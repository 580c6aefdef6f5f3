package exec

import "context"

// SetExecute replaces Settings.Execute, for a worker class that is loaded after the
// executor is created. It must be called before the first run.
func (e *Executor) SetExecute(execute func(ctx context.Context, r *Run) (any, error)) {
	e.settings.Execute = execute
}

// SetInnerExecute is like SetExecute for a Python class that is inside the classes of
// Settings.Execute. They reach it through [Run.InvokeInner].
func (e *Executor) SetInnerExecute(execute func(ctx context.Context, r *Run) (any, error)) {
	e.inner = execute
}

// HasInnerExecute reports whether InvokeInner passes the run to a Python class. Python
// tasks meet that class in its own process instead.
func (r *Run) HasInnerExecute() bool {
	return r.executor.inner != nil && r.msg.Runtime != RuntimePython
}

// InvokeInner is like [Run.Invoke], but goes through the class set by SetInnerExecute.
func (r *Run) InvokeInner(ctx context.Context) (any, error) {
	if r.HasInnerExecute() {
		return r.executor.inner(ctx, r)
	}
	return r.Invoke(ctx)
}
