package plugins

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/helper/printer"
	"github.com/gdask/gdask/sdk/helper/ring"
)

const (
	// maxTailLines is the number of output lines kept per worker, and maxTailLineBytes is the
	// maximum length of each.
	maxTailLines     = 1000
	maxTailLineBytes = 2 << 10
)

// lastLines holds the most recent output of one worker's processes.
type lastLines struct {
	mu    sync.Mutex
	lines ring.Ring[string]
}

func (l *lastLines) add(lines []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range lines {
		l.lines.Add(strings.Clone(line[:min(len(line), maxTailLineBytes)]))
	}
}

// newest returns the last n lines, newest first, or all of them if n is 0.
func (l *lastLines) newest(n int) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines.Newest(n)
}

// Printed returns the last n lines of a worker's output, oldest first, even if the worker
// has exited or never joined. Log entries are excluded. It returns nothing if the
// settings hide output.
func (c *WorkerClasses) Printed(worker string, n int) []string {
	c.mu.Lock()
	l := c.printed[worker]
	c.mu.Unlock()

	if l == nil {
		return nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	lines := slices.Collect(l.lines.All())
	return lines[max(0, len(lines)-n):]
}

// workerOutput handles the output of one worker's processes.
type workerOutput struct {
	printer *printer.Printer
	title   atomic.Value // line prefix, a string
	last    *lastLines
}

// workerOutput returns the output handler for a worker. An unnamed worker is labeled with
// its class until setName is called.
func (c *WorkerClasses) workerOutput(class, name string) *workerOutput {
	o := &workerOutput{printer: c.printer, last: &lastLines{lines: ring.New[string](maxTailLines)}}
	if name != "" {
		c.mu.Lock()
		c.printed[name] = o.last
		c.mu.Unlock()
	}

	o.setName(name)
	if name == "" {
		o.title.Store("worker class " + class)
	}
	return o
}

func (o *workerOutput) setName(name string) { o.title.Store("worker " + name) }

// print returns the function that prints lines, or nil if output is only logged.
func (o *workerOutput) print() func(lines []string) {
	if o.printer == nil {
		return nil
	}
	return func(lines []string) {
		o.last.add(lines)
		o.printer.Print(o.title.Load().(string), lines) //nolint:forcetypeassert // always a string
	}
}
