package process

import (
	"io"
	"os"
	"sync"
	"time"
)

// OutputPipe is the read end of a process's output pipe. It tracks how much of the output
// has been handled. Create one with [NewOutputPipe].
type OutputPipe struct {
	file *os.File
	late int // bytes read after the deadline; used only by Read

	mu      sync.Mutex // guards the fields below
	changed sync.Cond  // signaled when handled or ended changes
	read    int64      // bytes
	handled int64      // bytes; each Read call implies that all earlier data was handled
	eof     bool
	readiness
}

var _ io.Reader = (*OutputPipe)(nil)

// NewOutputPipe returns a reader for the pipe. The caller is responsible for closing file.
func NewOutputPipe(file *os.File) *OutputPipe {
	p := &OutputPipe{file: file}
	p.changed.L = &p.mu
	return p
}

// Read implements io.Reader. Each call marks all previously returned bytes as handled.
func (p *OutputPipe) Read(b []byte) (n int, err error) {
	p.mu.Lock()
	p.handled = p.read
	p.changed.Broadcast()
	p.mu.Unlock()

	n, err = p.readCounted(b)
	if err != nil {
		p.mu.Lock()
		p.eof = true
		p.changed.Broadcast()
		p.mu.Unlock()
	}
	return n, err
}

// maxPipe is the capacity of a pipe in bytes.
const maxPipe = 64 << 10

// AwaitRead blocks until everything currently in the pipe has been handled or limit
// elapses. On Windows it returns immediately.
func (p *OutputPipe) AwaitRead(limit time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	enough := p.read + maxPipe // anything beyond this was written after the call
	unhandled := func() bool {
		return !p.eof && p.handled < enough && (p.handled < p.read || p.isReadable())
	}
	if !unhandled() {
		return // avoid the timer, since this runs for every program host result
	}

	timedOut := false
	timer := time.AfterFunc(limit, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		timedOut = true
		p.changed.Broadcast()
	})
	defer timer.Stop()

	for !timedOut && unhandled() {
		p.changed.Wait()
	}
}
