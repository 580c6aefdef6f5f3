// Package logs retains recent log lines so that they can be fetched over the network, as
// Dask's servers do.
package logs

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

// DefaultLength is the default number of lines to retain.
const DefaultLength = 10_000

// Line is a single log entry.
type Line struct {
	Time    time.Time
	Logger  string
	Level   string // Python logging level name: INFO, WARNING or ERROR
	Text    string // message and arguments
	Relayed bool   // written through [Logger.Relay]
}

// String formats the line in Dask's log format.
func (l Line) String() string {
	return l.Time.Format("2006-01-02 15:04:05,000") + " - " + l.Logger + " - " + l.Level + " - " + l.Text
}

// LevelOf returns the level of a line formatted by [Line.String], or "" if the line is
// not in that format.
func LevelOf(line string) string {
	if parts := strings.SplitN(line, " - ", 4); len(parts) == 4 {
		return parts[2]
	}
	return ""
}

// Logger wraps another logger and retains the most recent lines at info level and above,
// regardless of the wrapped logger's level.
type Logger struct {
	hclog.Logger
	recent  *recent
	relayed bool
}

// recent is the buffer shared by a Logger and the loggers derived from it.
type recent struct {
	name   string
	onLine func(Line)
	mu     sync.Mutex
	lines  ring.Ring[Line]
}

var _ hclog.Logger = (*Logger)(nil)

// New returns a Logger that wraps to and retains up to length lines, labeled with name.
// If onLine is not nil, it is called for each line.
func New(to hclog.Logger, name string, length int, onLine func(Line)) *Logger {
	return &Logger{Logger: to, recent: &recent{name: name, onLine: onLine, lines: ring.New[Line](length)}}
}

// Newest returns the n most recent lines, newest first. If n <= 0, it returns all lines.
func (l *Logger) Newest(n int) []Line {
	l.recent.mu.Lock()
	defer l.recent.mu.Unlock()
	return l.recent.lines.Newest(n)
}

// Lines returns all retained lines as strings, newest first.
func (l *Logger) Lines() []string {
	text := []string{}
	for _, line := range l.Newest(0) {
		text = append(text, line.String())
	}
	return text
}

// Reply handles the get_logs operation. It returns (level, line) pairs, newest first,
// limited by the request's n field.
func (l *Logger) Reply(request wire.Opaque) any {
	n := 0
	if o, ok := request.Field("n"); ok {
		n, _, _ = msgp.ReadIntBytes(o.Raw) // nil means all lines
	}

	rows := []any{}
	for _, line := range l.Newest(n) {
		rows = append(rows, []any{line.Level, line.String()})
	}
	return rows
}

// Log implements [hclog.Logger], as do the methods below.
func (l *Logger) Log(level hclog.Level, msg string, args ...any) {
	// Retain the line first, so that it can be fetched as soon as it is visible in the log.
	if level >= hclog.Info {
		l.recent.add(level, msg, slices.Concat(l.ImpliedArgs(), args), l.relayed)
	}
	l.Logger.Log(level, msg, args...)
}

// Retain adds a line to the retained ones only. It is for events that another process logs,
// possibly to the same terminal.
func (l *Logger) Retain(level hclog.Level, text string) {
	l.recent.mu.Lock()
	defer l.recent.mu.Unlock()
	l.recent.lines.Add(Line{Time: time.Now(), Logger: l.recent.name, Level: pythonLevel(level), Text: text})
}

// Info logs a message at info level.
func (l *Logger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn logs a message at warn level.
func (l *Logger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error logs a message at error level.
func (l *Logger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

// With returns a logger that adds args to every line.
func (l *Logger) With(args ...any) hclog.Logger { return l.derive(l.Logger.With(args...)) }

// Named returns a logger with name appended to the current name.
func (l *Logger) Named(name string) hclog.Logger { return l.derive(l.Logger.Named(name)) }

// ResetNamed returns a logger with the current name replaced by name.
func (l *Logger) ResetNamed(name string) hclog.Logger { return l.derive(l.Logger.ResetNamed(name)) }

// Relay returns a logger for the entries of another process, whose lines are marked as such.
func (l *Logger) Relay() *Logger { return &Logger{Logger: l.Logger, recent: l.recent, relayed: true} }

func (l *Logger) derive(to hclog.Logger) *Logger {
	return &Logger{Logger: to, recent: l.recent, relayed: l.relayed}
}

// Text formats msg followed by args, which are alternating keys and values.
func Text(msg string, args []any) string {
	var text strings.Builder
	text.WriteString(msg)
	for i := 0; i+1 < len(args); i += 2 {
		fmt.Fprintf(&text, " %v=%v", args[i], args[i+1])
	}
	return text.String()
}

func (r *recent) add(level hclog.Level, msg string, args []any, relayed bool) {
	line := Line{Time: time.Now(), Logger: r.name, Level: pythonLevel(level), Text: Text(msg, args), Relayed: relayed}
	if r.onLine != nil {
		r.onLine(line)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines.Add(line)
}

func pythonLevel(level hclog.Level) string {
	if level == hclog.Warn {
		return "WARNING"
	}
	return strings.ToUpper(level.String())
}
