package gdask

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/internal/stdstreams"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// Topics used by Print and Warn, the same as in Dask.
const (
	topicPrint = "print"
	topicWarn  = "warn"
)

// Print formats its arguments like fmt.Println and prints the line on every client. ctx
// is the context passed to the task's function. Outside a task, Print writes to
// os.Stdout. Go clients escape control characters other than newlines, tabs and colors.
//
// By contrast, output that a task prints directly with package fmt goes to the stderr of
// the program or command that runs the workers, and to the task's own client if that is a
// different process; see ClientOptions.Stderr.
func Print(ctx context.Context, args ...any) error {
	line := strings.TrimSuffix(fmt.Sprintln(args...), "\n")
	if worker.FromContext(ctx) == nil {
		_, err := fmt.Fprintln(os.Stdout, line)
		return err
	}
	return LogEvent(ctx, map[string]any{"args": []string{line}, "sep": " ", "end": "\n", "flush": true}, topicPrint)
}

// Warn is like [Print], but for warnings: Go clients write the line to stderr, and Python
// clients issue a warning. Outside a task, Warn writes to os.Stderr.
func Warn(ctx context.Context, args ...any) error {
	line := strings.TrimSuffix(fmt.Sprintln(args...), "\n")
	if worker.FromContext(ctx) == nil {
		_, err := fmt.Fprintln(os.Stderr, line)
		return err
	}
	return LogEvent(ctx, line, topicWarn)
}

// printing prints task output until its client is closed.
type printing struct {
	client *client.Client
	ctx    context.Context // never cancelled

	// stderr receives output that functions print directly, as with package fmt. It is
	// nil if the cluster already shows that output in this process.
	stderr   io.Writer
	programs sync.Map   // IDs of the programs whose output is shown
	writing  sync.Mutex // serializes writes

	mu sync.Mutex     // held while adding a topic
	wg sync.WaitGroup // one goroutine per topic
}

// startPrinting prints the output of Print and Warn calls in tasks until the client is closed.
func (c *Client) startPrinting(ctx context.Context, stdout, stderr io.Writer) error {
	c.printing = &printing{client: c.client, ctx: context.WithoutCancel(ctx)}

	// In a worker process, printing other tasks' output would turn it into this task's
	// output and create a feedback loop.
	inWorker := worker.IsProgramHost() || os.Getenv(pluginhandshake.CookieEnv) != ""
	switch {
	case c.cluster != nil || inWorker:
		// Leave stderr nil.
	case os.Getenv(wire.OutputShownEnv) == c.client.Address():
		c.printing.stderr = io.Discard
	default:
		c.printing.stderr = stderr
	}

	for topic, w := range map[string]io.Writer{topicPrint: stdout, topicWarn: stderr} {
		err := c.printing.show(topic, func(e client.TopicEvent) (io.Writer, string) {
			forStderr, text := formatPrinted(e)
			text = string(textutil.AppendPrinted(nil, "", text))

			switch {
			case c.printing.isShown(e):
				return io.Discard, ""
			case forStderr:
				return stderr, text
			}
			return w, text
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// show subscribes to a topic and prints its events.
func (p *printing) show(topic string, format func(client.TopicEvent) (to io.Writer, text string)) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	s, err := p.client.Subscribe(topic)
	if err != nil {
		return err
	}

	p.wg.Go(func() {
		for {
			e, err := s.Next(p.ctx)
			if err != nil {
				return
			}

			to, text := format(e)

			p.writing.Lock()
			_, _ = io.WriteString(stdstreams.Original(to), text) // there is nowhere to report an error
			p.writing.Unlock()
		}
	})

	return nil
}

// showOutput starts printing the output of a program's functions. Workers forward that
// output only if they are a different program.
func (p *printing) showOutput(program string) {
	if p == nil || p.stderr == nil || program == "" {
		return
	}

	if _, known := p.programs.LoadOrStore(program, true); known {
		return
	}

	// Subscribing fails only if the client is closed.
	_ = p.show(wire.OutputTopic(program), func(e client.TopicEvent) (io.Writer, string) {
		return p.stderr, formatOutput(e)
	})
}

// isShown reports whether e is a duplicate, sent by ForwardOutput, of output that is
// already shown.
func (p *printing) isShown(e client.TopicEvent) bool {
	program, _ := e.Msg.Field(forwardedProgram)
	_, known := p.programs.Load(program.Text())
	return known
}

// wait blocks until all output has been written. The client must already be closed.
func (p *printing) wait() {
	if p == nil {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.wg.Wait()
}

// formatOutput returns the event's lines, each prefixed with the worker's name.
func formatOutput(e client.TopicEvent) string {
	v, err := task.DecodeValue(e.Msg, nil)
	if err != nil {
		return fmt.Sprintf("(invalid worker output: %v)\n", err)
	}

	m, _ := v.(map[string]any)
	lines, _ := m["lines"].([]any)
	prefix := fmt.Sprintf("worker %v: ", m["worker"])
	var text []byte
	for _, l := range lines {
		text = textutil.AppendPrinted(text, prefix, fmt.Sprintln(l))
	}
	return string(text)
}

// formatPrinted returns the text of a print or warn event and whether it was printed to stderr.
func formatPrinted(e client.TopicEvent) (forStderr bool, text string) {
	v, err := task.DecodeValue(e.Msg, nil)
	if err != nil {
		return false, fmt.Sprintf("(%s: %v)\n", e.Topic, err)
	}

	m, ok := v.(map[string]any)
	if !ok {
		return false, fmt.Sprintln(v)
	}

	if message, ok := m["message"].([]byte); ok {
		warning := pickle.Inspect(message)
		if warning.Class != "" || warning.Text == "" {
			warning.Text = "(Python object that cannot be decoded in Go)"
		}
		return false, "warning: " + warning.Text + "\n"
	}

	args, _ := m["args"].([]any)
	words := make([]string, len(args))
	for i := range args {
		words[i] = fmt.Sprint(args[i])
	}

	sep := stringOr(m["sep"], " ")
	end := stringOr(m["end"], "\n")
	return m["file"] == 2, strings.Join(words, sep) + end
}

// stringOr returns v if it is a string, and fallback otherwise.
func stringOr(v any, fallback string) string {
	if s, ok := v.(string); ok {
		return s
	}
	return fallback
}

// Logger returns the logger of the worker that is running the task. ctx is the context
// passed to the task's function. Outside a task, the returned logger discards its output.
// Use [Admin.ForwardLogging] to see the logs of all workers.
func Logger(ctx context.Context) hclog.Logger {
	if scope := worker.FromContext(ctx); scope != nil {
		return scope.Logger()
	}
	return hclog.NewNullLogger()
}

// A LogLine is a single log entry.
type LogLine struct{ Level, Text string }

// logLines decodes a list of (level, message) pairs.
func logLines(raw []byte) []LogLine {
	rows := items(raw)
	lines := make([]LogLine, 0, len(rows))
	for _, r := range rows {
		if pair := textsOf(r); len(pair) >= 2 {
			lines = append(lines, LogLine{Level: pair[len(pair)-2], Text: pair[len(pair)-1]})
		}
	}
	return lines
}

// SchedulerLogs returns the last n lines of the scheduler's log, newest first. If n is 0,
// it returns all retained lines.
func (a Admin) SchedulerLogs(ctx context.Context, n int) ([]LogLine, error) {
	reply, err := a.c.client.Call(ctx, "get_logs", "n", n)
	return logLines(reply.Raw), err
}

// JobLogs returns the last n lines of output from a worker's process, oldest first. If n
// is 0, it returns all retained lines. The worker is identified by its name in its pool,
// so JobLogs works even if it never joined the scheduler.
func (a Admin) JobLogs(ctx context.Context, worker string, n int) ([]string, error) {
	reply, err := a.c.client.Call(ctx, "job_logs", "worker", worker, "n", n)
	return textsOf(reply.Raw), err
}

// ClusterLogs returns the last n lines of the cluster's own log, which records events
// such as why workers were started, oldest first. If n is 0, it returns all retained
// lines. A standalone scheduler has no cluster log.
func (a Admin) ClusterLogs(ctx context.Context, n int) ([]string, error) {
	reply, err := a.c.client.Call(ctx, "cluster_logs", "n", n)
	return textsOf(reply.Raw), err
}

// LogQuery selects the lines returned by [Admin.WorkerLogs].
type LogQuery struct {
	N       int      // lines per worker; 0 means all retained lines
	Workers []string // worker addresses or names; nil means all
	Nanny   bool     // read the nannies' logs instead
}

// WorkerLogs returns each worker's most recent log lines, newest first, keyed by worker
// address. Unresponsive workers are omitted.
func (a Admin) WorkerLogs(ctx context.Context, q LogQuery) (map[string][]LogLine, error) {
	logs := map[string][]LogLine{}
	fields := append([]any{"n", q.N, "nanny", q.Nanny}, optionalField("workers", q.Workers)...)
	err := a.c.callForMap(ctx, "worker_logs", fields, func(worker wire.Key, raw []byte) {
		logs[worker.String()] = logLines(raw)
	})
	return logs, err
}

// pythonLevels maps log levels to their values in Python's logging module.
var pythonLevels = map[hclog.Level]int{hclog.Trace: 0, hclog.Debug: 10, hclog.Info: 20, hclog.Warn: 30, hclog.Error: 40}

// logPlugin is the worker plugin that publishes log records, and logTopic is the topic it
// publishes to. Both names match the Python client's.
const (
	logPlugin = "forward-logging-<root>"
	logTopic  = "forwarded-log-record-" + logPlugin
)

// ForwardLogging forwards the logs of all current and future workers to the given logger,
// filtered by the logger's level. The returned function stops forwarding for all clients.
func (a Admin) ForwardLogging(ctx context.Context, to hclog.Logger) (stop func(ctx context.Context) error, err error) {
	subscription, err := a.c.client.Subscribe(logTopic)
	if err != nil {
		return nil, err
	}

	plugin := pickle.Call("distributed.diagnostics.plugin", "ForwardLoggingPlugin",
		pickle.None, pickle.Int(pythonLevels[to.GetLevel()]), pickle.Text(logTopic))
	_, err = a.c.client.Call(ctx, "register_worker_plugin", "plugin", wire.BytesOpaque(plugin.Bytes()),
		"name", logPlugin, "idempotent", false)
	if err != nil {
		subscription.Close()
		return nil, fmt.Errorf("gdask: forward logs: %w", err)
	}

	var reader sync.WaitGroup
	readCtx := context.WithoutCancel(ctx)
	reader.Go(func() {
		for {
			e, err := subscription.Next(readCtx)
			if err != nil {
				return
			}
			forwardRecord(to, e)
		}
	})

	stop = func(ctx context.Context) (err error) {
		subscription.Close()
		reader.Wait()

		if a.c.client.Err() == nil {
			_, err = a.c.client.Call(ctx, "unregister_worker_plugin", "name", logPlugin)
		}
		return err
	}
	return stop, nil
}

// forwardRecord logs one record received from a worker.
func forwardRecord(to hclog.Logger, e client.TopicEvent) {
	v, err := task.DecodeValue(e.Msg, nil)
	record, ok := v.(map[string]any)
	if err != nil || !ok {
		to.Warn("failed to decode worker log record", "topic", e.Topic, "error", err)
		return
	}

	number, _ := record["levelno"].(int)
	level := hclog.Trace
	for l, n := range pythonLevels {
		if n <= number && l > level {
			level = l
		}
	}

	args := []any{"logger", stringOr(record["name"], "")}
	if w := stringOr(record["worker"], ""); w != "" {
		args = append(args, "worker", w)
	}

	// Escape the message, because hclog writes it verbatim.
	message := textutil.EscapeLines(stringOr(record["msg"], ""), logs.Continued)
	to.Log(level, message, args...)
}
