package request

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/actorcall"
)

// Target is the recipient of a request to a worker or nanny.
type Target struct {
	Name     string // key under which its response is reported
	Address  string // address of the worker or its nanny
	Ctx      context.Context
	Starting bool // a nanny whose worker has not joined yet
	Go       bool // runs Go functions
	Python   bool // runs Python functions

	PythonBanned bool // see session.Worker
	Standby      bool // see session.Worker
	Absent       bool // requests fail without being sent
	nanny        bool

	Binding       string      // see session.Worker
	Switching     bool        // it is about to be replaced for another environment
	versions      wire.Opaque // of its Python, if that has started
	checksProgram bool        // it accepts hook.ProgramField in Python requests

	worker  *session.Worker // nil if it is not registered
	returns int             // see session.Worker
}

// ToWorker returns the target for a worker. It must be called on the loop.
func ToWorker(w *session.Worker) Target {
	binding, next := w.Binding()
	return Target{
		Name:         w.Address,
		Address:      w.Address,
		Ctx:          loop.WorkerContext(w),
		Go:           w.GDask,
		Python:       w.SpeaksPython() && !w.Standby,
		PythonBanned: w.PythonBanned,
		Standby:      w.Standby,
		Absent:       w.GivenUp,
		worker:       w,
		returns:      w.Returns,

		Binding:       binding,
		Switching:     next != "",
		versions:      w.Registration.Versions,
		checksProgram: w.Registration.Environments,
	}
}

// ToNanny returns the target for a worker's nanny. It must be called on the loop.
func (s *Scheduler) ToNanny(w *session.Worker) Target {
	python := !w.GDask || (w.HybridNanny && !w.PythonBanned && !w.Standby)

	var versions wire.Opaque // a nanny runs the worker's own Python
	if binding, _ := w.Binding(); binding == wire.OwnEnvironment {
		versions = w.Registration.Versions
	}

	return Target{
		Name:         w.Address,
		Address:      w.Nanny,
		Ctx:          s.Lifetime,
		Go:           w.GDask || w.HybridNanny,
		Python:       python,
		PythonBanned: w.PythonBanned,
		Standby:      w.Standby,
		Absent:       w.GivenUp,
		nanny:        true,
		Binding:      wire.OwnEnvironment,
		versions:     versions,
		worker:       w,
		returns:      w.Returns,
	}
}

// FindTargets looks up workers, or their nannies, by address, name, host:port or host. If
// names is nil, it returns all of them.
func (c *Call) FindTargets(names []string, nanny bool) ([]Target, error) {
	return Query(c, func(l *loop.Loop) []Target { return c.toTargets(l.Session().FindWorkers(names), nanny) })
}

func (s *Scheduler) toTargets(workers []*session.Worker, nanny bool) (targets []Target) {
	for _, w := range workers {
		if !nanny {
			targets = append(targets, ToWorker(w))
		} else if w.Nanny != "" {
			targets = append(targets, s.ToNanny(w))
		}
	}
	return targets
}

// TargetsFromFields calls find for the workers selected by the workers and hosts fields, or
// their nannies if the nanny field is true.
func (c *Call) TargetsFromFields(find func(names []string, nanny bool) ([]Target, error)) ([]Target, error) {
	names, err := c.Texts("workers")
	if err != nil {
		return nil, err
	}

	hosts, err := c.Texts("hosts")
	if err != nil {
		return nil, err
	}

	if !c.Has("workers") && !c.Has("hosts") {
		return find(nil, c.Bool("nanny", false))
	}

	names = append(names, hosts...)
	if len(names) == 0 {
		return nil, nil
	}
	return find(names, c.Bool("nanny", false))
}

// WorkerAddresses returns the addresses of all workers.
func (c *Call) WorkerAddresses() ([]string, error) {
	return Query(c, func(l *loop.Loop) (addresses []string) {
		for _, w := range l.Session().ListWorkers() {
			addresses = append(addresses, w.Address)
		}
		return addresses
	})
}

// StartPython has the targets that support Python start their process if they have not
// yet, and returns those where it is running. Each starts the environment that it is bound to.
func (c *Call) StartPython(targets []Target) ([]Target, error) {
	targets = slices.DeleteFunc(slices.Clone(targets), func(t Target) bool { return !t.Python })
	without := func(drop func(w *session.Worker) bool) ([]Target, error) {
		return Query(c, func(l *loop.Loop) []Target {
			return slices.DeleteFunc(slices.Clone(targets), func(t Target) bool {
				w := l.Session().Worker(t.Address) // nil for a nanny
				return drop(w)
			})
		})
	}

	idle, err := without(func(w *session.Worker) bool { return w == nil || w.StartedPython() })
	if err != nil {
		return nil, err
	}

	ping, err := wire.NewRequest("gdask-ping")
	if err != nil {
		return nil, err
	}

	ForEach(idle, func(t Target) (wire.Opaque, error) { // a worker that fails withdraws the runtime before it responds
		var program wire.PythonProgram
		if t.Binding != wire.OwnEnvironment {
			program.Environment = t.Binding
		}
		return c.SendScoped(t, ping, program)
	})
	return without(func(w *session.Worker) bool { return w != nil && !w.SpeaksPython() })
}

// MissingPython returns the reason that a worker could not start Python, if no other
// worker supports it.
func (c *Call) MissingPython() (missing error) {
	err := c.Read(func(l *loop.Loop) {
		for _, w := range l.Session().ListWorkers() {
			if w.SpeaksPython() {
				missing = nil
				return
			}

			if reason := w.Withdrawn[runtimes.Python]; reason != "" {
				missing = message.PythonError("RuntimeError",
					"no worker runs Python; fix the following problem and run `gdask restart`: "+
						"worker %s could not start it: %s", w.Name, reason)
			}
		}
	})
	if err != nil {
		return err
	}
	return missing
}

// CallAll sends a request to all targets concurrently. A call is aborted when ctx is done
// or its worker is lost. There is no other timeout, since the request may start
// long-running work. CallAll also waits for a worker that cannot complete the handshake
// because user code is holding the GIL.
func (s *Scheduler) CallAll(ctx context.Context, targets []Target, op string, fields ...any) ([]wire.Opaque, []error) {
	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		return make([]wire.Opaque, len(targets)), slices.Repeat([]error{err}, len(targets))
	}
	return s.Forward(ctx, targets, m)
}

// Forward is like CallAll but sends an existing message.
func (s *Scheduler) Forward(ctx context.Context, targets []Target, m wire.Msg) ([]wire.Opaque, []error) {
	return ForEach(targets, func(t Target) (wire.Opaque, error) { return s.Send(ctx, t, m) })
}

// ForEach runs call for all targets concurrently.
func ForEach(targets []Target, call func(Target) (wire.Opaque, error)) ([]wire.Opaque, []error) {
	responses := make([]wire.Opaque, len(targets))
	errs := make([]error, len(targets))

	var wg sync.WaitGroup
	for i, t := range targets {
		wg.Go(func() { responses[i], errs[i] = call(t) })
	}

	wg.Wait()
	return responses, errs
}

// Send is like Forward, for one target. If the worker's absence makes the request fail, Send
// repeats it when the worker returns, unless that could run a function twice.
func (s *Scheduler) Send(ctx context.Context, t Target, m wire.Msg) (response wire.Opaque, err error) {
	if t.PythonBanned && t.NeedsPython(m) {
		return response, t.RejectPython(m)
	}
	if t.Absent {
		return response, t.AbsentError()
	}

	call := s.Peers.CallRaw
	once := m.Op() == "run" || m.Op() == "actor_execute"
	if once {
		call = s.Peers.CallOnce
	}

	// On a new connection, a cut that nobody has noticed yet fails the request before it is sent.
	if m.Op() == "run" && !comm.IsLoopback(t.Address) {
		s.Peers.Forget(t.Address)
	}

	callCtx, cancel := MergeCancel(ctx, t.Ctx)
	defer cancel()

	if t.nanny { // it outlives a worker that exits, but shares the host of one that is given up
		stop := context.AfterFunc(loop.WorkerContext(t.worker), func() { //nolint:contextcheck // a second reason to cancel
			if t.worker.GivenUp {
				cancel()
			}
		})
		defer stop()
	}

	err = AwaitBusy(callCtx, func() (err error) {
		response, err = call(callCtx, t.Address, m)
		return err
	})
	if HasResponded(err) || t.worker == nil || ctx.Err() != nil {
		return response, err
	}
	s.Peers.Forget(t.Address) // the idle connections have probably failed too

	if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, syscall.ECONNREFUSED) {
		s.awaitDetection(callCtx, t)
	}

	returned, missed := s.awaitReturn(ctx, t)
	if missed != nil || returned == nil || (once && !isUnsent(err) && !isNumberedCall(m)) {
		return response, cmp.Or(missed, err)
	}
	return s.Send(ctx, *returned, m)
}

// HasResponded reports whether a request succeeded or was rejected by its target.
func HasResponded(err error) bool {
	_, rejected := errors.AsType[*wire.RemoteError](err)
	return err == nil || rejected
}

// isNumberedCall reports whether m is an actor call that its worker recognizes if it arrives twice.
func isNumberedCall(m wire.Msg) bool {
	call, ok := m.(*wire.UnknownMsg)
	return ok && call.Name == "actor_execute" && actorcall.IsRepeatable(call)
}

func isUnsent(err error) bool {
	_, dialing := errors.AsType[*comm.DialError](err)
	_, greeting := errors.AsType[*wire.HandshakeError](err)
	return dialing || greeting
}

// AwaitBusy retries call until the worker responds, the call fails, or ctx is done.
func AwaitBusy(ctx context.Context, call func() error) error {
	for {
		if err := call(); !IsBusy(err) || ctx.Err() != nil {
			return err
		}
	}
}

// IsBusy reports whether a peer accepted the connection but timed out during the
// handshake. In that case it has not received the request.
func IsBusy(err error) bool {
	_, connected := errors.AsType[*wire.HandshakeError](err)
	return connected && errors.Is(err, context.DeadlineExceeded)
}

// MergeCancel returns a context that is cancelled when either ctx or other is. It is used to
// abort a request when its worker is removed.
func MergeCancel(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() {
		stop()
		cancel(context.Canceled)
	}
}
