// Package usercode handles requests that run user code on the scheduler: plugins and
// functions. Go code runs in this process. Python code runs in the graph reader's
// process, which calls back for the scheduler's state.
package usercode

import (
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/wire"
)

// Code manages the user code running on the scheduler.
type Code struct {
	*request.Scheduler

	// IsBuiltIn reports whether the scheduler itself handles an operation. It must be set
	// before requests are served.
	IsBuiltIn func(op string) bool

	process request.PythonProcess // nil if Python is unavailable
	respond func(*request.Conn, wire.Msg) any

	registering sync.Mutex // held while registering plugins with the loop
	plugins     pythonPlugins
	handlers    atomic.Pointer[[]string] // operations added by Python plugins
	onStreams   atomic.Pointer[[]string] // stream messages that Python plugins handle
}

// New returns an empty Code for s. The respond function handles requests from Python code.
func New(s *request.Scheduler, respond func(*request.Conn, wire.Msg) any) *Code {
	u := &Code{Scheduler: s, respond: respond}
	u.plugins.code = u
	if process, ok := s.Options.GraphReader.(request.PythonProcess); ok {
		u.process = process
		process.SetScheduler(u.handlePythonRequest)
	}
	return u
}

// Handlers returns the package's request handlers.
func (u *Code) Handlers() []request.Handlers {
	return []request.Handlers{u.schedulerPluginHandlers(), shuffleHandlers()}
}

// PythonHandlers returns the handlers that are available only to Python code running in
// the scheduler.
func (u *Code) PythonHandlers() []request.Handlers {
	return []request.Handlers{stateHandlers, u.pluginHandlers()}
}
