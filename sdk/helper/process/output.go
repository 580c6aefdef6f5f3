package process

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Limits on process output.
const (
	maxLine           = 64 << 10 // bytes logged per line, except for JSON objects
	maxLastLines      = 64       // lines retained for the exit report
	maxLastLineLength = 2 << 10  // bytes retained per line

	// The lines just before a panic are retained because the Go runtime sometimes prints
	// the cause there. The first lines of a panic are never evicted.
	linesBeforePanic = 3
	firstPanicLines  = 16
)

// output consumes the output of a process. Log entries in hclog's JSON format go to the
// logger at their original level. Other lines are passed to print, or logged if print is
// nil.
type output struct {
	logger   hclog.Logger
	print    func(lines []string) // may be nil
	logsText bool                 // see Command.LogsText
	lines    []string             // next batch for print; used only by the reading goroutine

	mu        sync.Mutex // guards the fields below
	lastLines []string   // oldest first
	panicked  bool
}

// ReadOutput reads process output until EOF, handling it like the output of a [Command]:
// log entries go to l and other lines to printLines. If printLines is nil, those lines
// are logged at debug level.
func ReadOutput(in io.Reader, l hclog.Logger, printLines func(lines []string)) {
	o := &output{logger: l, print: printLines}
	o.read(in)
}

// read processes lines from in until EOF.
func (o *output) read(in io.Reader) {
	r := bufio.NewReaderSize(in, maxLine)
	for {
		line, err := textutil.ReadLine(r)
		long := errors.Is(err, bufio.ErrBufferFull)
		firstPart := len(line)
		printed := false
		if len(line) > 0 {
			printed = o.handleLine(trimNewline(line))
		}

		for errors.Is(err, bufio.ErrBufferFull) {
			line, err = r.ReadSlice('\n')
			if printed {
				o.printRest(trimNewline(line))
			}
		}

		if long && !printed {
			o.logger.Debug("truncated long output line", "limit", firstPart)
		}
		if next, _ := r.Peek(r.Buffered()); bytes.IndexByte(next, '\n') < 0 {
			o.printLines() // flush, since the next read may block
		}

		if err != nil {
			return
		}
	}
}

// printRest flushes the batch, whose last line is part of a long one, and starts a new
// batch with the next part. A character is never split between the two.
func (o *output) printRest(part string) {
	if len(o.lines) > 0 {
		for n := 1; n < utf8.UTFMax && part != "" && !utf8.RuneStart(part[0]); n++ {
			o.lines[len(o.lines)-1] += part[:1]
			part = part[1:]
		}
	}

	o.printLines()
	if part != "" {
		o.lines = append(o.lines, part)
	}
}

// printLines flushes the current batch of lines.
func (o *output) printLines() {
	if len(o.lines) > 0 {
		o.print(o.lines)
		o.lines = nil
	}
}

func trimNewline(line []byte) string { return strings.TrimRight(string(line), "\r\n") }

// handleLine logs or prints a line and retains it for the exit report.
func (o *output) handleLine(text string) (printed bool) {
	if e, ok := parseEntry([]byte(text)); ok {
		o.keep(e.text(), false)
		o.printLines() // flush earlier lines first
		o.logger.Log(e.level, e.message, e.pairs...)
		return false
	}

	if text != "" {
		o.keep(text, startsPanic(text))
	}

	if o.print == nil || o.logsText {
		logged := o.logText(text)
		if logged {
			return false
		}
	}

	o.lines = append(o.lines, text)
	return true
}

// logText logs a line that is not a JSON log entry, unless it is to be printed. Lines with
// a level prefix such as "[WARN]" keep that level, lines after the start of a panic are
// errors, and the rest is logged at debug level.
func (o *output) logText(text string) (logged bool) {
	for _, l := range []hclog.Level{hclog.Trace, hclog.Debug, hclog.Info, hclog.Warn, hclog.Error} {
		if rest, ok := strings.CutPrefix(text, "["+strings.ToUpper(l.String())+"]"); ok {
			o.logger.Log(l, strings.TrimSpace(rest))
			return true
		}
	}

	// A cluster manager passes on the JSON lines of tasks, which may start with "@timestamp".
	brokenEntry := strings.HasPrefix(text, `{"@`) && !json.Valid([]byte(text))

	switch {
	case o.sawPanic():
		o.logger.Error(text)
	case o.print != nil && !brokenEntry:
		return false
	case text != "":
		o.logger.Debug(text)
	}

	return true
}

// keep appends text to the retained lines.
func (o *output) keep(text string, panics bool) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if panics && !o.panicked {
		o.panicked = true
		o.lastLines = slices.Delete(o.lastLines, 0, max(0, len(o.lastLines)-linesBeforePanic))
	}

	if len(o.lastLines) == maxLastLines {
		oldest := 0
		if o.panicked {
			oldest = firstPanicLines
		}
		o.lastLines = slices.Delete(o.lastLines, oldest, oldest+1)
	}
	o.lastLines = append(o.lastLines, strings.Clone(text[:min(len(text), maxLastLineLength)]))
}

func (o *output) sawPanic() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.panicked
}

// tail returns the retained lines, oldest first, including the start of any panic.
func (o *output) tail() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.lastLines)
}

func startsPanic(text string) bool {
	return strings.HasPrefix(text, "panic: ") || strings.HasPrefix(text, "fatal error: ")
}

// entry is a log entry parsed from hclog's JSON format.
type entry struct {
	level   hclog.Level
	message string
	pairs   []any
}

// text formats the entry as a single line.
func (e entry) text() string {
	var b strings.Builder
	b.WriteString("[" + strings.ToUpper(e.level.String()) + "] " + e.message)
	for i := 0; i+1 < len(e.pairs); i += 2 {
		value, _ := json.Marshal(e.pairs[i+1])
		b.WriteString(" " + e.pairs[i].(string) + "=" + string(value))
	}
	return b.String()
}

// parseEntry parses a line in hclog's JSON format. A valid entry has string-valued
// message and level fields.
func parseEntry(line []byte) (entry, bool) {
	if len(line) == 0 || line[0] != '{' {
		return entry{}, false
	}

	decoder := json.NewDecoder(bytes.NewReader(line))
	decoder.UseNumber() // float64 would round 64-bit IDs

	var fields map[string]any
	if !json.Valid(line) || decoder.Decode(&fields) != nil {
		return entry{}, false
	}

	level, hasLevel := fields["@level"].(string)
	message, hasMessage := fields["@message"].(string)
	e := entry{level: hclog.LevelFromString(level), message: message}
	if !hasLevel || !hasMessage || e.level == hclog.NoLevel {
		return entry{}, false
	}

	names := make([]string, 0, len(fields))
	for name := range fields {
		if !strings.HasPrefix(name, "@") {
			names = append(names, name)
		}
	}
	slices.Sort(names)

	for _, name := range names {
		e.pairs = append(e.pairs, name, fields[name])
	}

	return e, true
}
