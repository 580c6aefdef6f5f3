//go:build python

// These tests require GDASK_PYTHON to point to a Python with NumPy. See "make interop".

package gdaskprogram_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
	gdaskprogram "github.com/gdask/gdask/sdk/python/gdask_program"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// testTimeout fails a test whose program is unresponsive.
const testTimeout = time.Minute

// program is a running program host. The test acts as its worker.
type program struct {
	*testing.T
	hello   *programhost.Hello
	control *wire.Conn
	work    *wire.Conn
	output  *bufio.Reader
	ended   chan error
	lastID  atomic.Uint64

	directory string // on the program's PYTHONPATH
	sends     bool   // send large frames over the socket, like workers that predate shared memory
}

// start builds a program from a Python file and starts it.
func start(t *testing.T, file string) *program {
	t.Helper()
	return startOf(t, file, false)
}

// startOf is like start, but disables shared memory on the worker side if sends is true.
func startOf(t *testing.T, file string, sends bool) *program {
	t.Helper()
	path := executable(t, file)
	dir := filepath.Dir(path)
	socket, err := net.Listen("unix", dir+"/socket")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	p := &program{T: t, sends: sends, directory: dir, ended: make(chan error, 1)}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	cmd := exec.CommandContext(ctx, path)
	cmd.Env = append(os.Environ(), programhost.SocketEnv+"="+dir+"/socket", programhost.TokenEnv+"=secret", "PYTHONPATH="+dir)
	out, in := io.Pipe()
	cmd.Stdout, cmd.Stderr = in, in
	p.output = bufio.NewReader(out)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		err := cmd.Wait()
		_, _ = in.CloseWithError(io.EOF), socket.Close() // the program can no longer connect
		p.ended <- err
	}()
	p.control = p.accept(socket)
	p.hello = p.greeting(p.control)
	p.send(p.control, &programhost.ToHost{Welcome: &programhost.Welcome{
		Version: 1, Connections: 1, Threads: 1, SharedMemory: !sends, LargeValues: true, ProfileInterval: 0.001,
	}})
	p.work = p.accept(socket)
	if h := p.greeting(p.work); h.Connection != programhost.WorkConnection {
		t.Fatalf("the second connection is %+v", h)
	}
	return p
}

// executable builds a program from a Python file and returns its path.
func executable(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Base(file)
	data, err := gdaskprogram.Executable("", strings.TrimSuffix(name, ".py"), map[string][]byte{name: text})
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "gdask") // t.TempDir is too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	path := filepath.Join(dir, "program")
	if err := os.WriteFile(path, data, 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func (p *program) accept(l net.Listener) *wire.Conn {
	p.Helper()
	nc, err := l.Accept()
	if err != nil {
		said, _ := io.ReadAll(p.output)
		p.Fatalf("the program does not connect: %v; it said:\n%s", err, said)
	}
	if err := nc.SetReadDeadline(time.Now().Add(testTimeout)); err != nil {
		p.Fatal(err)
	}
	c := wire.NewPlainConn(nc, wire.Settings{})
	p.Cleanup(func() { _ = c.Close() })
	return c
}

func (p *program) greeting(c *wire.Conn) *programhost.Hello {
	p.Helper()
	h := p.receive(c).Hello
	if h == nil || h.Token != "secret" {
		p.Fatalf("got the greeting %+v", h)
	}
	if h.SharedMemory && !p.sends {
		c.ShareMemory()
	}
	if h.LargeValues {
		c.ReadLargeValues()
	}
	if h.Notes {
		c.ReadNotes()
	}
	return h
}

func (p *program) receive(c *wire.Conn) *programhost.ToWorker {
	p.Helper()
	m := &programhost.ToWorker{}
	if err := c.RecvValue(m); err != nil {
		p.Fatal(err)
	}
	return m
}

func (p *program) send(c *wire.Conn, m *programhost.ToHost) {
	p.Helper()
	if err := c.SendValue(m); err != nil {
		p.Fatal(err)
	}
}

// call returns a run that calls the named function. Python ignores the call's signature.
func (p *program) call(name string, args ...any) programhost.Run {
	p.Helper()
	c := &task.Call{Name: name}
	for _, a := range args {
		if k, ok := a.(wire.Key); ok {
			c.Args = append(c.Args, task.Arg{Key: k})
			continue
		}
		c.Args = append(c.Args, task.Arg{Value: a})
	}
	o, err := c.Encode()
	if err != nil {
		p.Fatal(err)
	}
	return programhost.Run{ID: p.lastID.Add(1), Key: wire.StrKey(name), Call: o}
}

// run executes the runs and returns their results in order of arrival.
func (p *program) run(runs ...programhost.Run) []programhost.Result {
	p.Helper()
	p.send(p.work, &programhost.ToHost{Runs: runs})
	return p.results(len(runs))
}

func (p *program) results(n int) []programhost.Result {
	p.Helper()
	var all []programhost.Result
	for len(all) < n {
		all = append(all, p.receive(p.work).Results...)
	}
	return all
}

// value returns the value of a result, fetching it from the program if necessary.
func (p *program) value(r programhost.Result, t reflect.Type) any {
	p.Helper()
	if r.Outcome != "" {
		p.Fatalf("the outcome is %q, %+v", r.Outcome, r.Failure)
	}
	o := r.Value
	if r.Kept {
		o = p.encoded(r.Run)
	}
	v, err := task.DecodeValue(o, t)
	if err != nil {
		p.Fatal(err)
	}
	return v
}

// encoded fetches a value from the program without decoding it.
func (p *program) encoded(handle uint64) wire.Opaque {
	p.Helper()
	p.send(p.work, &programhost.ToHost{Get: []uint64{handle}})
	v := p.receive(p.work).Values[0]
	if v.Error != "" {
		p.Fatal(v.Error)
	}
	return v.Value
}

// of calls a function and returns its result.
func of[R any](p *program, name string, args ...any) R {
	p.Helper()
	v, _ := p.value(p.run(p.call(name, args...))[0], reflect.TypeFor[R]()).(R)
	return v
}

// printed waits until the program prints a line containing text.
func (p *program) printed(text string) {
	p.Helper()
	for {
		line, err := p.output.ReadString('\n')
		if strings.Contains(line, text) {
			return
		}
		if err != nil {
			p.Fatalf("the program did not print %q: %v", text, err)
		}
	}
}
