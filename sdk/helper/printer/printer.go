// Package printer multiplexes the output of many processes onto one terminal.
package printer

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// Limits on worker process output.
const (
	maxPrinted   = 1 << 20         // bytes buffered for writing
	printTimeout = 5 * time.Second // how long workers block on the writer before lines are dropped
	flushTimeout = 2 * time.Second // how long Flush waits
)

// Printer writes lines from several processes to one writer, such as a terminal. Lines
// are never interleaved, and each worker's lines stay in order. A worker that prints
// faster than the writer can keep up blocks for up to printTimeout.
type Printer struct {
	out io.Writer

	mu      sync.Mutex    // guards the fields below
	lines   []byte        // buffered output
	omitted int           // number of lines dropped after the buffered output
	drained wait.Notifier // notified when write takes the buffered output
	idle    chan struct{} // closed once all output is written; nil if no write is in progress
}

// New returns a Printer that writes to out.
func New(out io.Writer) *Printer { return &Printer{out: textutil.RawWriter(out)} }

// Print queues lines for writing, each prefixed with the worker's name unless name is empty.
// They are escaped by [textutil.AppendPrinted].
func (p *Printer) Print(name string, lines []string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !p.waitForSpace() {
		p.omitted += len(lines)
		return
	}

	if name != "" {
		name += ": "
	}

	for _, line := range lines {
		p.lines = textutil.AppendPrinted(p.lines, name, line+"\n")
	}

	if p.idle == nil {
		p.idle = make(chan struct{})
		go p.write(p.idle) // Flush waits for it
	}
}

// waitForSpace waits for buffer space and reports whether any is available. After a timeout,
// later calls do not wait until the writer makes progress. The caller must hold p.mu,
// which is released while waiting.
func (p *Printer) waitForSpace() bool {
	if len(p.lines) < maxPrinted {
		return true
	}

	timeout := time.NewTimer(printTimeout)
	defer timeout.Stop()

	timedOut := false
	for len(p.lines) >= maxPrinted {
		if timedOut || p.omitted > 0 {
			return false
		}

		taken := p.drained.Next()
		p.mu.Unlock()

		select {
		case <-taken:
		case <-timeout.C:
			timedOut = true
		}

		p.mu.Lock()
	}

	return true
}

// write drains the buffer and then closes idle.
func (p *Printer) write(idle chan struct{}) {
	defer close(idle)

	var lines []byte
	for {
		p.mu.Lock()
		if len(p.lines) == 0 {
			p.idle = nil
			p.mu.Unlock()
			return
		}

		lines, p.lines = p.lines, lines[:0]
		if p.omitted > 0 {
			lines = fmt.Appendf(lines, "gdask: dropped %d lines of worker output because writing was blocked for %v\n",
				p.omitted, printTimeout)
			p.omitted = 0
		}

		p.drained.Notify()
		p.mu.Unlock()
		_, _ = p.out.Write(lines) // there is nowhere to report the error
	}
}

// Flush blocks until all lines are written, ctx is done, or flushTimeout elapses.
func (p *Printer) Flush(ctx context.Context) {
	p.mu.Lock()
	idle := p.idle
	p.mu.Unlock()

	if idle == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()

	select {
	case <-idle:
	case <-ctx.Done():
	}
}
