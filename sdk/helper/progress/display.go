package progress

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

const (
	// barInterval is the minimum time between frames on a terminal, and lineInterval the
	// minimum time between lines on other writers.
	barInterval  = 100 * time.Millisecond
	lineInterval = 5 * time.Second
)

// Display shows task progress on a writer. It is safe for concurrent use.
type Display struct {
	w       io.Writer
	size    func() (width, height int) // terminal size; nil if w is not a terminal
	started time.Time

	mu       sync.Mutex
	prefixes []Prefix
	shownAt  time.Time
	line     string // last line written, if w is not a terminal
	bars     int    // lines above the cursor that the next frame overwrites
	partial  []byte // incomplete line buffered by Write
}

// New returns a display that draws bars if w is a terminal, and otherwise writes a line every few seconds.
func New(w io.Writer, now time.Time) *Display {
	w = textutil.RawWriter(w) // Bars and Line escape the names

	d := &Display{w: w, started: now}
	if f, ok := w.(*os.File); ok && term.IsTerminal(int(f.Fd())) && os.Getenv("TERM") != "dumb" {
		d.size = func() (int, int) {
			width, height, err := term.GetSize(int(f.Fd()))
			if err != nil || width < 1 || height < 2 {
				return 80, 24
			}
			return width, height
		}
	}
	return d
}

// IsTerminal reports whether the display draws bars.
func (d *Display) IsTerminal() bool { return d.size != nil }

// Show updates the task counts and redraws, unless the last draw was too recent. The
// caller must not modify kinds afterward.
func (d *Display) Show(prefixes []Prefix, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.prefixes = prefixes
	interval := lineInterval
	if d.size != nil {
		interval = barInterval
	}

	from := d.shownAt
	if from.IsZero() && d.size == nil { // short runs print only the final line
		from = d.started
	}
	if len(prefixes) > 0 && now.Sub(from) >= interval {
		d.draw(now)
	}
}

// Finish draws the final state and leaves it on screen. The display must not be used afterward.
func (d *Display) Finish(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if len(d.partial) > 0 {
		d.writeAbove(append(d.partial, '\n'))
		d.partial = nil
	}
	if len(d.prefixes) > 0 {
		d.draw(now)
	}
}

// draw writes a frame or a line. The caller must hold d.mu.
func (d *Display) draw(now time.Time) {
	d.shownAt = now

	if d.size == nil {
		state, _, _ := strings.Cut(Line(d.prefixes, 0), " after ")
		if state != d.line {
			d.line = state
			_, _ = fmt.Fprintln(d.w, Line(d.prefixes, now.Sub(d.started)))
		}
		return
	}
	d.frame(nil, now)
}

// ANSI escape sequences.
const (
	cursorUp   = "\x1b[%dA"
	eraseLine  = "\x1b[K" // from the cursor to the end of the line
	eraseBelow = "\x1b[J"
)

// frame overwrites the bars with above, followed by new bars. It uses a single Write to
// avoid flicker. The caller must hold d.mu.
func (d *Display) frame(above []byte, now time.Time) {
	var b bytes.Buffer
	if d.bars > 0 {
		_, _ = fmt.Fprintf(&b, cursorUp, d.bars)
	}
	if len(above) > 0 {
		b.WriteString(eraseBelow)
		b.Write(above)
	}

	width, height := d.size()
	var lines []string
	if len(d.prefixes) > 0 {
		lines = Bars(d.prefixes, now.Sub(d.started), width-1, height-1) // a full-width line could wrap
	}

	for _, line := range lines {
		b.WriteString(line + eraseLine + "\n")
	}

	b.WriteString(eraseBelow)
	d.bars = len(lines)
	_, _ = d.w.Write(b.Bytes()) // there is nowhere to report an error
}

// Write prints complete lines above the bars, so that other output can share the
// terminal. It buffers a trailing partial line until its newline arrives.
func (d *Display) Write(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	end := bytes.LastIndexByte(p, '\n') + 1
	if end == 0 {
		d.partial = append(d.partial, p...)
		return len(p), nil
	}

	d.writeAbove(append(d.partial, p[:end]...))
	d.partial = bytes.Clone(p[end:])
	return len(p), nil
}

// writeAbove writes complete lines above the bars. The caller must hold d.mu.
func (d *Display) writeAbove(lines []byte) {
	if d.size == nil {
		_, _ = d.w.Write(lines)
		return
	}
	d.frame(lines, time.Now())
}
