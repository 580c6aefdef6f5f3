package batches

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"time"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/progress"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// screen shares stdout and stderr between the tasks' output, notes and a progress bar.
type screen struct {
	stdout, stderr sink
	written        int64 // bytes of output
	started        time.Time

	hasBar  bool // progress can be drawn
	drawn   bool // the bar is on the cursor's line
	midLine bool // stderr, or the terminal, ends with an incomplete line
}

// sink is stdout or stderr.
type sink struct {
	w                io.Writer
	terminal, isPipe bool
	width            func() int // of the terminal
	held             []byte     // start of a character or escape sequence, for a terminal
}

func newSink(w io.Writer) sink {
	s := sink{w: textutil.RawWriter(w)}
	if f, ok := s.w.(*os.File); ok {
		info, err := f.Stat()
		s.terminal = term.IsTerminal(int(f.Fd()))
		s.isPipe = err == nil && info.Mode()&os.ModeNamedPipe != 0
		s.width = func() int {
			width, _, _ := term.GetSize(int(f.Fd())) // 0 if unknown
			return cmp.Or(max(width, 0), 80)
		}
	}
	return s
}

func newScreen(p *operate.Program) *screen {
	s := &screen{stdout: newSink(p.Out), stderr: newSink(p.Err), started: time.Now()}
	s.hasBar = s.stderr.terminal && p.Getenv("TERM") != "dumb"
	return s
}

// write prints a task's output: unchanged to a file or pipe, and made safe for a terminal.
func (s *screen) write(to *sink, data []byte) error {
	s.written += int64(len(data))
	if to.terminal {
		data, to.held = forTerminal(append(to.held, data...))
	}

	if len(data) == 0 {
		return nil
	}

	if to.terminal || to.isPipe {
		s.eraseBar()
	}
	if to.isPipe { // the reader, such as tee or grep, may print to the terminal at any time
		s.hasBar = false
	}
	if to.terminal || to == &s.stderr {
		s.midLine = data[len(data)-1] != '\n'
	}

	_, err := to.w.Write(data)
	return err
}

var (
	// safeEscapes matches what only affects the current line: colors, erasing and carriage returns.
	safeEscapes = lazyregexp.New(`\x1b\[[0-9;:]*[mK]|[\r\x08]`)
	unfinished  = lazyregexp.New(`\x1b(\[[0-9;:]*)?$`)
)

// forTerminal escapes the control characters that are not harmless. If data ends within a
// character or an escape sequence, that part is returned as rest.
func forTerminal(data []byte) (safe, rest []byte) {
	end := len(data)
	for i := max(0, end-32); i < end; i++ {
		if !utf8.FullRune(data[i:]) || (data[i] == '\x1b' && len(unfinished().Find(data[i:])) == end-i) {
			end = i
		}
	}

	from := 0
	for _, match := range safeEscapes().FindAllIndex(data[:end], -1) {
		safe = append(safe, textutil.Escape(string(data[from:match[0]]))...)
		safe = append(safe, data[match[0]:match[1]]...)
		from = match[1]
	}
	return append(safe, textutil.Escape(string(data[from:end]))...), data[end:]
}

// notef prints a message on a separate line on stderr.
func (s *screen) notef(format string, args ...any) {
	s.eraseBar()
	if s.midLine {
		format = "\n" + format
		s.midLine = false
	}
	_, _ = textutil.SafeFprintf(s.stderr.w, format+"\n", args...)
}

func (s *screen) eraseBar() {
	if s.drawn {
		_, _ = io.WriteString(s.stderr.w, "\r\x1b[K")
		s.drawn = false
	}
}

// finish removes the bar, and leaves a terminal at the start of a line.
func (s *screen) finish() {
	s.eraseBar()

	for _, to := range []*sink{&s.stdout, &s.stderr} {
		if len(to.held) > 0 {
			_, _ = io.WriteString(to.w, textutil.Escape(string(to.held)))
			to.held = nil
			s.midLine = true
		}
	}

	if s.midLine && s.stderr.terminal {
		_, _ = io.WriteString(s.stderr.w, "\n")
		s.midLine = false
	}
}

// showProgress draws one bar for all of the batches.
func (s *screen) showProgress(all []batch.Summary) {
	if !s.hasBar || s.midLine {
		return
	}

	total := batch.Summary{}
	kind := progress.Prefix{Name: all[0].Name}
	if len(all) > 1 {
		kind.Name = fmt.Sprint(len(all), " batches")
	}

	for _, b := range all {
		kind.Total += b.Tasks
		kind.Done += b.Done + b.Failed + b.Cancelled
		kind.Erred += b.Failed
		total.Running += b.Running
		total.SecondsLeft = max(total.SecondsLeft, b.SecondsLeft)
	}

	suffix := fmt.Sprintf(", %d running", total.Running)
	if left := timeLeft(&total); left != "" {
		suffix += ", " + left + " left"
	}

	width := s.stderr.width()
	if width < 2*len(suffix) {
		suffix = ""
	}

	// A full line could wrap, also when the terminal echoes ^C.
	line := progress.Bars([]progress.Prefix{kind}, time.Since(s.started), width-len(suffix)-3, 1)[0]
	_, _ = io.WriteString(s.stderr.w, "\r"+line+suffix+"\x1b[K")
	s.drawn = true
}
