package suite

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// startedProgram is a program that a case started as a program host, the way a worker would.
type startedProgram struct {
	process *process
	hello   *programhost.Hello
	control *hostConnection
	work    *hostConnection
	accept  chan *hostConnection
	lastID  uint64
	shares  bool // use shared memory for large frames if the program supports it
}

// hostConnection is a connection opened by the program.
type hostConnection struct {
	conn     *wire.Conn
	received *record[*programhost.ToWorker]
}

const programToken = "token-of-the-suite"

// startProgram starts the program, sends Welcome and waits for its first work connection.
// Shared memory is disabled.
func (e *env) startProgram(ctx context.Context) (*startedProgram, error) {
	return e.startProgramOf(ctx, false)
}

// startSharingProgram is like startProgram but enables shared memory if the program and
// the platform support it.
func (e *env) startSharingProgram(ctx context.Context) (*startedProgram, error) {
	return e.startProgramOf(ctx, true)
}

func (e *env) startProgramOf(ctx context.Context, shares bool) (*startedProgram, error) {
	p, err := e.executeProgram(ctx, shares)
	if err != nil {
		return nil, err
	}
	if p.control, err = p.nextConnection(ctx, programhost.ControlConnection); err != nil {
		return nil, err
	}
	p.hello = p.control.received.all[0].Hello

	welcome := e.welcome()
	welcome.SharedMemory = shares && p.control.conn.CanShareMemory()
	if err := p.control.send(&programhost.ToHost{Welcome: welcome}); err != nil {
		return nil, err
	}

	p.work, err = p.nextConnection(ctx, programhost.WorkConnection)
	return p, err
}

func (e *env) welcome() *programhost.Welcome {
	return &programhost.Welcome{
		Version:        programhost.Version,
		Worker:         "tcp://127.0.0.1:1",
		Name:           "suite-worker",
		Scheduler:      "tcp://127.0.0.1:2",
		LocalDirectory: e.local(),
		Threads:        1,
		Connections:    1,
	}
}

// executeProgram starts the process and accepts its connections until the case finishes.
func (e *env) executeProgram(ctx context.Context, shares bool) (*startedProgram, error) {
	path := filepath.Join(e.sockets(), "worker")
	listener, err := new(net.ListenConfig).Listen(ctx, "unix", path)
	if err != nil {
		return nil, err
	}

	p := &startedProgram{accept: make(chan *hostConnection), shares: shares}
	finished := make(chan struct{})
	done := make(chan struct{})
	go func() { // exits when the listener is closed
		defer close(done)
		p.acceptAll(listener, finished)
	}()

	e.addCleanup(func() error {
		close(finished)
		err := listener.Close()
		<-done
		return err
	})

	environ := e.environment(programhost.SocketEnv+"="+path, programhost.TokenEnv+"="+programToken)
	p.process, err = e.start(e.program.Args, environ, false)
	return p, err
}

// acceptAll accepts connections, starts reading from them and passes them to nextConnection.
func (p *startedProgram) acceptAll(listener net.Listener, done <-chan struct{}) {
	var readers []*hostConnection
	finished := make(chan struct{})
	for {
		nc, err := listener.Accept()
		if err != nil {
			break
		}

		c := &hostConnection{conn: wire.NewPlainConn(nc, wire.Settings{}), received: &record[*programhost.ToWorker]{}}
		readers = append(readers, c)

		go func() { // exits when the connection is closed
			c.read(p.shares)
			finished <- struct{}{}
		}()

		select {
		case p.accept <- c:
		case <-done:
		}
	}

	for _, c := range readers {
		_ = c.conn.Close()
	}

	for range readers {
		<-finished
	}
}

func (c *hostConnection) read(shares bool) {
	defer c.received.close()

	for {
		m := new(programhost.ToWorker)
		if c.conn.RecvValue(m) != nil {
			return
		}

		// This does not race with send: nothing is sent until the hello is recorded.
		if shares && m.Hello != nil && m.Hello.SharedMemory {
			c.conn.ShareMemory()
		}
		if m.Hello != nil && m.Hello.LargeValues {
			c.conn.ReadLargeValues()
		}
		c.received.add(m)
	}
}

func (c *hostConnection) send(m *programhost.ToHost) error {
	if err := c.conn.SendValue(m); err != nil {
		return fmt.Errorf("failed to send a message to the program: %w", err)
	}
	return nil
}

// nextConnection waits for the program's next connection and its hello.
func (p *startedProgram) nextConnection(ctx context.Context, kind string) (*hostConnection, error) {
	what := "the program's " + kind + " connection to the socket in " + programhost.SocketEnv
	if kind == programhost.ControlConnection {
		ctx = forStartup(ctx)
	}

	waitCtx, cancel := withTimeout(ctx, what)
	defer cancel()

	var c *hostConnection
	select {
	case c = <-p.accept:
	case <-p.process.done:
		return nil, fmt.Errorf("the process exited (%s) while the suite was waiting for %s",
			p.process.cmd.ProcessState, what)
	case <-waitCtx.Done():
		return nil, context.Cause(waitCtx)
	}

	m, err := c.received.find(ctx, "the first message on a connection", func(*programhost.ToWorker) bool { return true })
	switch {
	case err != nil:
		return nil, err
	case m.Hello == nil:
		return nil, errors.New("the first message on a connection is not a hello")
	case m.Hello.Token != programToken:
		return nil, fmt.Errorf("hello has token %q, want the value of %s", m.Hello.Token, programhost.TokenEnv)
	case m.Hello.Connection != kind:
		return nil, fmt.Errorf("hello has connection type %q, want %q", m.Hello.Connection, kind)
	}

	return c, nil
}

// has reports whether the program defines one of the suite's functions.
func (p *startedProgram) has(function string) bool {
	for _, f := range p.hello.Functions {
		if f.Name == function {
			return true
		}
	}
	return false
}

// newRun returns a run of one of the suite's functions.
func (p *startedProgram) newRun(function string, args ...any) (programhost.Run, error) {
	call, err := encodeCall(function, args...)
	p.lastID++
	return programhost.Run{ID: p.lastID, Key: wire.StrKey(fmt.Sprint("suite-", p.lastID)), Call: call}, err
}

// send sends runs in one message.
func (p *startedProgram) send(runs ...programhost.Run) error {
	return p.work.send(&programhost.ToHost{Runs: runs})
}

// result waits for the final result of a run.
func (p *startedProgram) result(ctx context.Context, run programhost.Run) (programhost.Result, error) {
	var found programhost.Result
	_, err := p.work.received.find(ctx, fmt.Sprintf("the result of run %d", run.ID), func(m *programhost.ToWorker) bool {
		for _, r := range m.Results {
			if r.Run == run.ID && r.Outcome != programhost.Seceded {
				found = r
				return true
			}
		}
		return false
	})
	return found, err
}

// call runs one function and returns its result.
func (p *startedProgram) call(ctx context.Context, function string, args ...any) (programhost.Result, error) {
	run, err := p.newRun(function, args...)
	if err != nil {
		return programhost.Result{}, err
	}
	if err := p.send(run); err != nil {
		return programhost.Result{}, err
	}
	return p.result(ctx, run)
}

// get requests the values of handles and waits for them.
func (p *startedProgram) get(ctx context.Context, handles ...uint64) ([]programhost.Value, error) {
	// Responses have no ID, so count the earlier ones in order to skip them.
	earlier := 0
	for _, m := range p.work.received.list() {
		if len(m.Values) > 0 {
			earlier++
		}
	}

	if err := p.work.send(&programhost.ToHost{Get: handles}); err != nil {
		return nil, err
	}

	m, err := p.work.received.find(ctx, "the response to get", func(m *programhost.ToWorker) bool {
		if len(m.Values) > 0 {
			earlier--
		}
		return earlier < 0
	})
	if err != nil {
		return nil, err
	}
	if len(m.Values) != len(handles) {
		return nil, fmt.Errorf("get requested %d values but received %d", len(handles), len(m.Values))
	}
	return m.Values, nil
}

// valueOf returns a result's value, fetching it if the program kept it.
func (p *startedProgram) valueOf(ctx context.Context, r programhost.Result) (wire.Opaque, error) {
	if r.Outcome != "" {
		return wire.Opaque{}, fmt.Errorf("run %d has outcome %q%s, want a value", r.Run, r.Outcome, failureMessage(r))
	}
	if !r.Kept {
		return r.Value, nil
	}

	values, err := p.get(ctx, r.Run)
	if err != nil {
		return wire.Opaque{}, err
	}
	if values[0].Error != "" {
		return wire.Opaque{}, fmt.Errorf("the value of run %d was kept, but get failed: %s", r.Run, values[0].Error)
	}
	return values[0].Value, nil
}

func failureMessage(r programhost.Result) string {
	if r.Failure == nil {
		return ""
	}
	return " (" + shorten(r.Failure.Text) + ")"
}
