package suite

import (
	"bytes"
	"slices"
	"strings"
	"sync"
)

// maxOutput is the number of bytes that are kept from the start of an output.
const maxOutput = 1 << 20

// output records what a process writes, and signals when the first line is complete.
type output struct {
	line chan struct{} // closed when the first line is complete

	mu    sync.Mutex // guards the fields below
	data  []byte     // the first maxOutput bytes
	total int        // total bytes written
	ring  []string   // the last lines, truncated
	part  []byte     // the current incomplete line
}

func newOutput() *output { return &output{line: make(chan struct{})} }

// Write implements io.Writer. It never fails, so the process never blocks.
func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	hadLine := bytes.IndexByte(o.data, '\n') >= 0
	o.data = append(o.data, p[:min(len(p), maxOutput-len(o.data))]...)
	o.total += len(p)

	if !hadLine && bytes.IndexByte(o.data, '\n') >= 0 {
		close(o.line)
	}

	o.lines(p)
	return len(p), nil
}

// lines appends p to the ring of recent lines.
func (o *output) lines(p []byte) {
	o.part = append(o.part, p...)

	for {
		i := bytes.IndexByte(o.part, '\n')
		if i < 0 {
			o.part = o.part[:min(len(o.part), 4096)]
			return
		}

		o.ring = append(o.ring, string(o.part[:min(i, 400)]))
		o.part = o.part[i+1:]
		if len(o.ring) > 32 {
			o.ring = o.ring[1:]
		}
	}
}

// text returns the recorded start of the output.
func (o *output) text() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.data)
}

// firstLine returns the first line and reports whether it is complete.
func (o *output) firstLine() (string, bool) {
	line, _, ok := strings.Cut(o.text(), "\n")
	return strings.TrimRight(line, "\r"), ok
}

// last returns the last n lines.
func (o *output) last(n int) []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.ring[max(0, len(o.ring)-n):])
}

// shorten truncates text to 200 bytes for use in messages.
func shorten(text string) string {
	if len(text) > 200 {
		return text[:200] + "..."
	}
	return text
}
