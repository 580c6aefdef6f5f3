package child

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// requestTimeout limits requests to the worker from callers that have no context.
	requestTimeout = 10 * time.Second
	dialTimeout    = 30 * time.Second // for connections to other workers
)

// A Link connects a [Worker] to the worker's process.
type Link struct {
	Transports *comm.Set // with the worker's security; see [WithSecurityOf]

	// Request sends one of package programhost's requests, and waits for at most the timeout.
	Request func(timeout time.Duration, op string, body wire.Opaque) (wire.Opaque, error)

	// Notify sends a request that has no response.
	Notify func(op string, body wire.Opaque)

	// Go implements [Worker.Go].
	Go func(f func()) bool
}

// Worker is the proxy through which a program host's functions, and layers, access their worker.
type Worker struct {
	link    Link
	welcome *programhost.Welcome
	logger  hclog.Logger
	pool    *wire.Pool
	caller  *actor.Caller
}

var _ hook.Worker = (*Worker)(nil)

// link returns the program host's link to its worker.
func (h *programHost) link() Link {
	return Link{
		Transports: h.settings.Transports,
		Go:         func(f func()) bool { return h.executor.Go(f) },
		Request: func(timeout time.Duration, op string, body wire.Opaque) (wire.Opaque, error) {
			ctx, cancel := context.WithTimeout(h.ctx, timeout)
			defer cancel()
			return h.request(ctx, op, 0, body)
		},
		Notify: func(op string, body wire.Opaque) {
			request := &programhost.Request{Op: op, Body: body} // no ID, so there is no response
			_ = h.control.SendValue(&programhost.ToWorker{Request: request})
		},
	}
}

// NewWorker returns the proxy for the worker that sent welcome. The caller must close it.
func NewWorker(link Link, welcome *programhost.Welcome) *Worker {
	w := &Worker{link: link, welcome: welcome}

	// Workers retain info and above, regardless of their log level.
	level := hclog.LevelFromString(welcome.LogLevel)
	if level == hclog.NoLevel || level > hclog.Info {
		level = hclog.Info
	}
	logger := logs.ToSink(&workerLog{notify: link.Notify, level: level}, level)

	w.logger = logger
	w.pool = wire.NewPool(w.dial, wire.Settings{Access: link.Transports.Access()}, 0)
	w.pool.UseRelay(wire.Relay{Scheduler: welcome.Scheduler, From: welcome.Worker, Logger: logger})
	w.caller = &actor.Caller{Pool: w.pool, Scheduler: welcome.Scheduler}
	return w
}

func (w *Worker) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return w.link.Transports.Dial(ctx, address)
}

// workerLog forwards log lines to the worker.
type workerLog struct {
	notify func(op string, body wire.Opaque)
	level  hclog.Level // minimum level to forward
}

// Accept implements hclog.SinkAdapter.
func (l *workerLog) Accept(_ string, level hclog.Level, msg string, args ...any) {
	if level < l.level {
		return
	}

	fields := map[string]any{"level": level.String(), "text": logs.Text(msg, args)}
	if len(args) > 0 {
		fields["message"] = msg
		fields["fields"] = string(logs.EncodeFields(args))
	}

	body, err := wire.OpaqueOf(fields)
	if err != nil {
		return
	}
	l.notify(programhost.OpLog, body)
}

// Close closes the connections to other workers.
func (w *Worker) Close() error { return w.pool.Close() }

// Address returns the worker's contact address.
func (w *Worker) Address() string { return w.welcome.Worker }

// Name returns the worker's name.
func (w *Worker) Name() string { return cmp.Or(w.welcome.Name, w.welcome.Worker) }

// Scheduler returns the scheduler's contact address, which a restart can change.
func (w *Worker) Scheduler() string {
	identity, _ := w.request(programhost.OpIdentity, wire.Opaque{}) // empty if the worker does not respond
	address, _ := identity.Field("scheduler")
	return cmp.Or(address.Text(), w.welcome.Scheduler)
}

// LocalDirectory returns the worker's private directory.
func (w *Worker) LocalDirectory() string { return w.welcome.LocalDirectory }

// NThreads returns the number of tasks that the worker can run concurrently.
func (w *Worker) NThreads() int { return w.welcome.Threads }

// Logger returns a logger that writes to the worker's log.
func (w *Worker) Logger() hclog.Logger { return w.logger }

// Transports returns the comm protocols that functions can dial.
func (w *Worker) Transports() *comm.Set { return w.link.Transports }

// Actors returns the Caller used to invoke actor methods from this process.
func (w *Worker) Actors() *actor.Caller { return w.caller }

// Go runs f in a goroutine that this process waits for during shutdown. If shutdown
// has already started, Go returns false without running f.
func (w *Worker) Go(f func()) bool { return w.link.Go(f) }

// Status returns the worker's status using Dask's names, or "" if the worker does not respond.
func (w *Worker) Status() string {
	identity, err := w.request(programhost.OpIdentity, wire.Opaque{})
	if err != nil {
		return ""
	}
	status, _ := identity.Field("status")
	return status.Text()
}

// Keys returns the keys of the worker's stored results.
func (w *Worker) Keys() []wire.Key {
	var keys wire.KeySet
	reply, err := w.request(programhost.OpKeys, wire.Opaque{})
	if err == nil {
		_, err = keys.UnmarshalMsg(reply.Raw)
	}
	if err != nil {
		w.logger.Warn("failed to get keys from worker", "error", err)
		return nil
	}
	return keys
}

// request sends a request on behalf of a caller that has no context.
func (w *Worker) request(op string, body wire.Opaque) (wire.Opaque, error) {
	return w.link.Request(requestTimeout, op, body)
}

// LogEvent implements hook.Worker.
func (w *Worker) LogEvent(topic string, msg any) error {
	o, err := wire.OpaqueOf(msg)
	if err == nil {
		err = w.sendEvent(wire.StringOpaque(topic), o)
	}
	if err != nil {
		return fmt.Errorf("worker %s: failed to publish event to topic %q: %w", w.Address(), topic, err)
	}
	return nil
}

// PublishEvent sends msg to the clients subscribed to any of the topics.
func (w *Worker) PublishEvent(msg wire.Opaque, topics ...string) error {
	names, err := wire.OpaqueOf(topics)
	if err != nil {
		return err
	}
	return w.sendEvent(names, msg)
}

func (w *Worker) sendEvent(topic, msg wire.Opaque) error {
	body, err := wire.BodyOpaque(&wire.LogEvent{Topic: topic, Msg: msg})
	if err != nil {
		return err
	}
	_, err = w.request(programhost.OpLogEvent, body)
	return err
}
