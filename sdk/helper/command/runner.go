package command

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/processlimits"
	"github.com/gdask/gdask/sdk/internal/childexit"
	"github.com/gdask/gdask/sdk/task"
)

const (
	// killDelay is the time between SIGTERM and SIGKILL.
	killDelay = 10 * time.Second
	maxDetail = 300 // bytes of Error.Detail
	tailSize  = 4 << 10
)

// A Command is a Spec that is ready to run.
type Command struct {
	Spec                  // Env is read only for the keys that stand for fields
	Path        string    // file to execute; the default is to look up Args[0] like execvp
	Environment []string  // complete, as NAME=VALUE
	Out, Err    io.Writer // receive the streams that Spec does not redirect; errors are ignored
	Started     func()    // if not nil, it is called once the process exists

	Limits processlimits.Limits // those that differ from this process's

	// TimeLimit, if not nil, pauses the context's deadline while processes that outlived the command are awaited.
	TimeLimit interface {
		PauseTimeLimit()
		ResumeTimeLimit()
	}

	Attempt int // from 1; after the first, the files of the attempt before it are kept

	Report Report // set by Runner.Run

	scriptDirectory string // set by UseStoredScript
}

// MinExactMemory is the size below which Report.PeakMemory is only an upper bound.
const MinExactMemory = 64 << 20

// A Report holds what is known about a finished command, other than its exit status.
type Report struct {
	PeakMemory  int64  // resident bytes of its largest process; 0 if unknown
	Warning     string // see Command.Warn
	OutOfMemory bool
}

// Warn adds a caveat to the command's report and to its captured stderr.
func (c *Command) Warn(text string) {
	_, _ = fmt.Fprintln(c.Err, "gdask:", text)
	if c.Report.Warning != "" {
		text += "; " + c.Report.Warning
	}
	c.Report.Warning = text
}

// ErrInterrupted is the error for a command that the shutdown of its worker or job cut short.
var ErrInterrupted = fmt.Errorf("the command was interrupted by a shutdown: %w", task.ErrReschedule)

// A Runner runs commands, each in its own session, and makes sure that the sessions do
// not outlive this process. It is safe for concurrent use. The zero value is ready for use,
// and must be closed after its last command.
type Runner struct {
	killDelay time.Duration // replaces the constant in tests
	guard     guard
	shutdown  shutdown

	mu         sync.Mutex
	oomKills   int
	oomCounted time.Time
}

// recentOOMKills returns the system's number of OOM kills as of at most a second ago.
// Reading it for every command would be a large part of the cost of short ones.
func (r *Runner) recentOOMKills() int {
	r.mu.Lock()
	defer r.mu.Unlock()

	if now := time.Now(); now.Sub(r.oomCounted) > time.Second {
		r.oomKills = childexit.CountOOMKills()
		r.oomCounted = now
	}
	return r.oomKills
}

// CannotStart returns the error for a command that did not start because of err.
func CannotStart(err error) *Error {
	e := &Error{ExitCode: 126, Status: "cannot start", Detail: shorten(err.Error())}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errNotInPath) {
		e.ExitCode = 127
	}
	return e
}

const defaultPath = "/usr/local/bin:/usr/bin:/bin"

var errNotInPath = errors.New("command not found in PATH")

// resolve makes a path relative to the command's directory. It does not clean the path,
// which would change the meaning of ".." after a symbolic link.
func (c *Command) resolve(path string) string {
	if c.Dir == "" || filepath.IsAbs(path) {
		return path
	}
	return c.Dir + "/" + path
}

// tail holds the end of a stream.
type tail []byte

func (t *tail) add(p []byte) {
	if text := bytes.TrimRight(p, " \t\r\n"); len(text) < len(p) {
		p = p[:min(len(p), len(text)+maxDetail)] // blank lines must not push out the last text
	}

	*t = append(*t, p[max(0, len(p)-tailSize):]...)
	if len(*t) > 2*tailSize {
		end := min(len(*t), len(bytes.TrimRight(*t, " \t\r\n"))+maxDetail)
		*t = append((*t)[:0], (*t)[max(0, end-tailSize):end]...)
	}
}

// lastLine returns the last line that is not blank. Progress bars end theirs with CR.
func (t tail) lastLine() string {
	text := bytes.TrimSpace(t)
	start := bytes.LastIndexAny(text, "\r\n") + 1
	return shorten(string(bytes.TrimSpace(text[start:])))
}

// shorten returns valid UTF-8 of at most maxDetail bytes.
func shorten(text string) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) > maxDetail {
		return strings.ToValidUTF8(text[:maxDetail-len("...")], "") + "..."
	}
	return text
}
