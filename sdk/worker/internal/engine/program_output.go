package engine

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/printer"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
)

// hostedOutput forwards the output of functions that run in program hosts.
type hostedOutput struct {
	printer   *printer.Printer // writes all output to stderr
	title     string           // prefix for each line on stderr
	toClients outputLimit

	// Short output of Python tasks has its own limit, so that a task that prints in a loop does
	// not silence the tasks of other clients.
	shortPython outputLimit
	longPython  outputLimit
}

func newHostedOutput(w *Worker) *hostedOutput {
	o := &hostedOutput{printer: printer.New(os.Stderr)}
	if !w.settings.OwnProcess { // otherwise the parent process adds the prefix
		o.title = "worker " + w.name
	}
	return o
}

// maxOutput is the maximum number of bytes of output sent to clients per second.
const maxOutput = 1 << 20

// outputLimit rate-limits the output sent to clients.
type outputLimit struct {
	mu     sync.Mutex // guards the fields below
	second time.Time  // start of the current window
	sent   int        // bytes in the current window
}

// add records n more bytes and reports whether they are within the limit. If not, first
// reports whether this is the first excess in the current window.
func (l *outputLimit) add(n int, now time.Time) (ok, first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if now.Sub(l.second) >= time.Second {
		l.second = now
		l.sent = 0
	}

	before := l.sent
	l.sent += n
	return l.sent <= maxOutput, before <= maxOutput
}

// logHosted writes the body of a program host's log request to the worker's log.
func (w *Worker) logHosted(body wire.Opaque) {
	level, _ := body.Field("level")
	fields, _ := body.Field("fields")
	message, ok := body.Field("message")
	if !ok {
		message, _ = body.Field("text")
	}
	w.logs.Log(hclog.LevelFromString(level.Text()), message.Text(), logs.DecodeFields([]byte(fields.Text()))...)
}

// printHosted writes a program host's output to stderr and sends it to the program's clients.
func (w *Worker) printHosted(program string, lines []string) {
	w.output.printer.Print(w.output.title, lines)

	size := 0
	for _, l := range lines {
		size += len(l) + 1
	}

	ok, first := w.output.toClients.add(size, time.Now())
	if !ok {
		if !first {
			return
		}
		lines = []string{w.outputLimitNotice()}
	}

	// While disconnected from the scheduler, the lines appear only on stderr.
	_ = w.LogEvent(wire.OutputTopic(program), map[string]any{"worker": w.name, "lines": lines})
}

func (w *Worker) outputLimitNotice() string {
	return fmt.Sprintf("gdask: task output on worker %s exceeds %s per second; "+
		"the rest appears only on the worker's terminal", w.name, units.FormatBytes(maxOutput))
}

// opOutput carries lines that a Python task has printed. See sdk/programhost/CONTRACT.md.
const opOutput = "output"

// maxShortOutput is the size in bytes up to which the text of an opOutput request counts as short.
const maxShortOutput = 4 << 10

// sendTaskOutput handles opOutput. The process has also written the lines to its own streams.
func (w *Worker) sendTaskOutput(body wire.Opaque) error {
	if !w.isGDaskScheduler() { // Dask's would store the events
		return nil
	}

	key, _ := body.Field("key")
	source, _ := body.Field("source")
	printed, _ := body.Field("text")
	limit := &w.output.longPython
	if len(printed.Raw) <= maxShortOutput {
		limit = &w.output.shortPython
	}

	var text []byte
	now := time.Now()
	for line := range strings.Lines(printed.Text()) {
		shown := textutil.AppendPrinted(nil, "worker "+w.name+": ", line)
		ok, first := limit.add(len(shown), now)
		if !ok {
			if first {
				text = fmt.Appendln(text, w.outputLimitNotice())
			}
			break
		}
		text = append(text, shown...)
	}

	if len(text) == 0 {
		return nil
	}
	return w.LogEvent(wire.TaskOutputTopic, map[string]any{"key": key, "source": source, "text": string(text)})
}
