package loop

import "github.com/gdask/gdask/core/scheduler/session"

// Hold keeps back the messages for a worker, and with them its new tasks, until release is called on the loop.
func (l *Loop) Hold(w *session.Worker) (release func()) {
	out := &workerConnOf(w).out
	out.held = true

	return func() {
		out.held = false
		out.send()
		l.peersChanged.Notify()
	}
}

// IsHeld reports whether [Loop.Hold] is in effect. It must be called on the loop.
func (l *Loop) IsHeld(address string) bool {
	w := l.session.Worker(address)
	return w != nil && workerConnOf(w).out.held
}

// WorkerRebound gives a running Python process the plugins of its new environment, and wakes the requests that wait for
// it. It must be called on the loop, in the turn that changed the binding, so that no task overtakes the plugins.
func (l *Loop) WorkerRebound(w *session.Worker) {
	l.requests.SyncPlugins(w, false)
	l.peersChanged.Notify()
}
