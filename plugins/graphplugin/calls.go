package graphplugin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"google.golang.org/grpc"

	"github.com/gdask/gdask/sdk/helper/supervise"
	graphv1 "github.com/gdask/gdask/sdk/proto/gdask/graph/v1"
	"github.com/gdask/gdask/sdk/wire"
)

// HandlerFunc handles a call from Python code running in the process. call is a Dask
// scheduler message, with the operation name in its op field. The result must be a value
// that [wire.EncodeAnswer] accepts.
type HandlerFunc = func(ctx context.Context, call wire.Opaque) any

// SetScheduler sets the function that handles calls from Python code. It must be called
// before the first Call.
func (r *Reader) SetScheduler(response HandlerFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.handler = response
}

// Call runs a client's Python code in the process, as Dask's scheduler would for the same
// message, and returns the response. An exception raised by the code is returned as a
// *wire.RemoteError. The code keeps running after ctx is done, but if it blocks all other
// code, the process is killed and restarted.
func (r *Reader) Call(ctx context.Context, m wire.Msg) (wire.Opaque, error) {
	frames, err := wire.EncodeFrames(m)
	if err != nil {
		return wire.Opaque{}, fmt.Errorf("graph reader: %w", err)
	}

	p, err := r.process(ctx)
	if err != nil {
		return wire.Opaque{}, err
	}
	return r.callProcess(ctx, p, m.Op(), frames)
}

func (r *Reader) callProcess(ctx context.Context, p *readerProcess, op string, frames [][]byte) (wire.Opaque, error) {
	calls, err := r.connect(p) //nolint:contextcheck // the stream outlives this call
	if err != nil {
		return wire.Opaque{}, err
	}

	resp, err := calls.call(ctx, frames)
	switch {
	case err == nil:
		return wire.DecodeAnswer(resp, op, "the scheduler's Python process")
	case ctx.Err() != nil:
		r.killIfBlocked(p) //nolint:contextcheck // ctx is done, and Close also stops the process
		return wire.Opaque{}, fmt.Errorf("%s in the scheduler's Python process: %w", op, context.Cause(ctx))
	}

	supervise.AwaitExit(ctx, p, exitDelay)
	return wire.Opaque{}, fmt.Errorf("%s in the scheduler's Python process: %w", op, p.explain(err))
}

// killIfBlocked checks in the background whether other code can still run in the process,
// and kills the process if not. It is called when a caller stops waiting for its code.
func (r *Reader) killIfBlocked(p *readerProcess) {
	_ = r.runInBackground(func() { // fails only after Close
		if calls, err := r.connect(p); err == nil {
			r.awaitPing(p, calls)
		}
	})
}

// awaitPing kills the process if it does not respond to a ping.
func (r *Reader) awaitPing(p *readerProcess, calls *callStream) {
	ctx, cancel := context.WithTimeout(r.ctx, r.settings.BlockedTimeout)
	defer cancel()

	ping, err := wire.NewRequest("ping")
	if err != nil {
		return
	}

	frames, err := wire.EncodeFrames(ping)
	if err != nil {
		return
	}

	_, err = calls.call(ctx, frames)
	if err != nil && ctx.Err() != nil && r.ctx.Err() == nil {
		r.settings.Logger.Warn("restarting the scheduler's Python process because abandoned client code is blocking it",
			"pid", p.Pid(), "blocked for", r.settings.BlockedTimeout)
		p.kill(fmt.Errorf("blocked for %v by abandoned client code", r.settings.BlockedTimeout))
	}
}

// connect returns a process's call stream, opening it on first use.
func (r *Reader) connect(p *readerProcess) (*callStream, error) {
	p.connecting.Lock()
	defer p.connecting.Unlock()

	if p.calls != nil {
		return p.calls, nil
	}

	r.mu.Lock()
	response := r.handler
	r.mu.Unlock()

	ctx, cancel := context.WithCancel(r.ctx)
	stream, err := graphv1.NewSchedulerClient(p.Conn()).Connect(ctx,
		grpc.MaxCallRecvMsgSize(maxPart), grpc.MaxCallSendMsgSize(maxPart))
	if err != nil {
		cancel()
		return nil, fmt.Errorf("graph reader: %w", err)
	}

	calls := &callStream{
		ctx:     ctx,
		stream:  stream,
		handler: response,
		waiting: map[int64]chan [][]byte{},
		done:    make(chan struct{}),
	}

	err = r.runInBackground(func() {
		defer cancel()

		var guard sync.WaitGroup
		guard.Go(func() { p.killWhenFrozen(ctx, r.settings.FrozenAfter) })

		calls.receive()
		cancel()
		guard.Wait()
	})
	if err != nil {
		cancel()
		return nil, err
	}

	p.calls = calls
	return calls, nil
}

// callStream carries calls in both directions between the scheduler and a process's Python code.
type callStream struct {
	ctx      context.Context // cancelled when the stream closes
	handler  HandlerFunc
	sending  sync.Mutex // held while sending a message
	stream   grpc.BidiStreamingClient[graphv1.SchedulerMessage, graphv1.SchedulerMessage]
	handlers sync.WaitGroup // handlers for calls from Python code

	mu      sync.Mutex
	last    int64                   // number of the last call
	waiting map[int64]chan [][]byte // pending responses, by call number
	done    chan struct{}           // closed when the stream terminates
	err     error                   // cause; set before done is closed
}

var errNoScheduler = errors.New("this process has no scheduler")

// call sends a call and waits for its response.
func (s *callStream) call(ctx context.Context, frames [][]byte) ([][]byte, error) {
	respCh := make(chan [][]byte, 1)

	s.mu.Lock()
	s.last++
	number := s.last
	s.waiting[number] = respCh
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		delete(s.waiting, number)
		s.mu.Unlock()
	}()

	if err := s.send(number, false, frames); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}

	select { // after io.EOF, receive reports the cause
	case resp := <-respCh:
		return resp, nil
	case <-s.done:
		return nil, s.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// send sends a message in parts, which may be interleaved with other messages.
func (s *callStream) send(call int64, isResponse bool, frames [][]byte) error {
	for part, rest := range cut(frames) {
		m := &graphv1.SchedulerMessage{Call: call, Answer: isResponse, Frames: part, Rest: rest}
		if err := s.sendPart(m); err != nil {
			return err
		}
	}
	return nil
}

func (s *callStream) sendPart(m *graphv1.SchedulerMessage) error {
	s.sending.Lock()
	defer s.sending.Unlock()
	return s.stream.Send(m)
}

// receive handles messages from the process until the stream terminates.
func (s *callStream) receive() {
	var partial partsByCall
	for {
		m, err := s.stream.Recv()
		if err == nil {
			m, err = partial.add(m)
		}
		if err != nil {
			if errors.Is(err, io.EOF) {
				err = errors.New("process is shutting down")
			}
			s.err = err
			close(s.done)
			s.handlers.Wait()
			return
		}

		if m == nil { // the message is incomplete
			continue
		}
		if !m.Answer {
			s.handlers.Go(func() { s.handleCall(m) })
			continue
		}

		s.mu.Lock()
		respCh := s.waiting[m.Call]
		delete(s.waiting, m.Call)
		s.mu.Unlock()

		if respCh != nil { // nil if the caller gave up
			respCh <- m.Frames
		}
	}
}

// handleCall handles one call from Python code.
func (s *callStream) handleCall(m *graphv1.SchedulerMessage) {
	var value any = &wire.Failure{Status: "uncaught-error", ExceptionText: errNoScheduler.Error()}
	if s.handler != nil {
		call, err := wire.DecodeFrames(m.Frames)
		if err != nil {
			value = &wire.Failure{Status: "uncaught-error", ExceptionText: err.Error()}
		} else {
			value = s.handler(s.ctx, call)
		}
	}

	frames, err := wire.EncodeAnswer(value)
	if err != nil {
		frames, err = wire.EncodeAnswer(&wire.Failure{Status: "uncaught-error", ExceptionText: err.Error()})
	}
	if err == nil {
		_ = s.send(m.Call, true, frames) // fails only if the stream is closed
	}
}
