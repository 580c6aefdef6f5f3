package gdask

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/internal/stdstreams"
	"github.com/gdask/gdask/sdk/internal/warnings"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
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
// different process; see ClientOptions.Stderr. Each line starts with the worker's name,
// except that a JSON object gets a "worker" field, unless it has one.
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
	warnings sync.Map   // the text of each of gdask's own warnings that has been shown
	writing  sync.Mutex // serializes writes

	mu sync.Mutex     // held while adding a topic
	wg sync.WaitGroup // one goroutine per topic
}

// startPrinting prints the output of Print and Warn calls in tasks until the client is closed.
func (c *Client) startPrinting(ctx context.Context, stdout, stderr io.Writer) error {
	c.printing = &printing{client: c.client, ctx: context.WithoutCancel(ctx)}

	// In a worker process, printing other tasks' output would turn it into this task's
	// output and create a feedback loop.
	inWorker := hosting.IsProgramHost() || os.Getenv(pluginhandshake.CookieEnv) != ""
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
			case c.printing.isShown(e), c.printing.isRepeatedWarning(text):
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

// ownWarningPrefix begins the warnings that gdask gives once in each worker process.
const ownWarningPrefix = "gdask: warning: "

// isRepeatedWarning reports whether another process has given the same such warning.
func (p *printing) isRepeatedWarning(text string) bool {
	if !strings.HasPrefix(text, ownWarningPrefix) {
		return false
	}
	_, isRepeated := p.warnings.LoadOrStore(text, true)
	return isRepeated || warnings.WasShown(strings.TrimSuffix(text, "\n"))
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
