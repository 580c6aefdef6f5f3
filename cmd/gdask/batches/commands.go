// Package batches implements the commands that submit and manage batches, such as `gdask
// submit` and `gdask wait`.
package batches

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/cmd/gdask/batches/connect"
	"github.com/gdask/gdask/cmd/gdask/batches/define"
	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Commands returns all commands in this package. Submitted tasks inherit environ.
func Commands(p *operate.Program, environ []string) []*cobra.Command {
	return []*cobra.Command{
		submitCommand(p, environ), listCommand(p), waitCommand(p), outputCommand(p),
		retryCommand(p, environ), cancelCommand(p), deleteCommand(p),
	}
}

// ExitCode is the error of a command that has already reported why it did not succeed.
type ExitCode int

func (e ExitCode) Error() string { return fmt.Sprint("exit code ", int(e)) }

func usagef(format string, args ...any) error {
	return &operate.Error{Code: operate.ExitUsage, Err: fmt.Errorf(format, args...)}
}

// command holds the flags and the connection that all commands have.
type command struct {
	*operate.Program
	flagSet *pflag.FlagSet
	cluster connect.Flags
	json    bool
	timeout time.Duration

	keepOutdated bool // only some commands have the flag
	readsAll     bool // the command changes nothing, so it applies to all batches of a name

	address   string
	session   *connect.Session // nil until open succeeds
	watched   []batch.Summary  // the batches that the command waits for
	warned    map[int64]string // the latest warning that was printed, by batch
	unprinted []batch.Span     // the tasks to print after the printer's current range

	warnedOfHosts bool
}

func newCommand(p *operate.Program, cmd *cobra.Command, mayStart bool) *command {
	c := &command{Program: p, flagSet: cmd.Flags(), warned: map[int64]string{}}
	c.cluster.AddTo(p, cmd, mayStart)
	cmd.Flags().BoolVar(&c.json, "json", false, "print JSON with stable field names")
	flagvalue.DurationVar(cmd.Flags(), &c.timeout, "timeout", 0,
		"stop waiting after this `duration`; tasks keep running (default no limit)")
	return c
}

// setBatchHandler makes cmd connect and call f with the arguments after the address. It accepts
// between minArgs and maxArgs of them, which names describes. The first batchArgs refer to batches.
func (c *command) setBatchHandler(
	cmd *cobra.Command, minArgs, maxArgs, batchArgs int, names string,
	need func() connect.Need, f func(context.Context, []string) error,
) {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c.address, args = c.cluster.Split(args)
		switch {
		case len(args) < minArgs:
			return usagef("%s requires %s; `gdask batches` lists the batches", cmd.CommandPath(), names)
		case len(args) > maxArgs:
			return usagef("%s takes only %s, got %q", cmd.CommandPath(), names, args)
		}

		return c.run(cmd.Context(), func(ctx context.Context) error {
			if err := c.open(ctx, need()); err != nil {
				return err
			}
			if !c.readsAll {
				return f(ctx, args)
			}
			return c.forEachNamesake(ctx, args[:min(len(args), batchArgs)], func() error { return f(ctx, args) })
		})
	}

	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, _ string) (found []string, _ cobra.ShellCompDirective) {
		c.address, args = c.cluster.Split(args)
		if len(args) < batchArgs {
			found = slices.DeleteFunc(c.batchNames(cmd.Context()), func(name string) bool {
				return slices.Contains(args, name)
			})
		}
		return found, cobra.ShellCompDirectiveNoFileComp
	}
}

// newInput returns what a definition depends on. command is the end of the command line, which errors may correct.
func (c *command) newInput(ctx context.Context, environ, command []string) (in define.Input, err error) {
	in = define.Input{Stdin: interruptible{ctx: ctx, r: os.Stdin}, Environ: environ, Shell: c.configuredShell}
	in.Words = os.Args[1:max(len(os.Args)-len(command), 1)]
	if n := len(in.Words); n > 0 && in.Words[n-1] == "--" {
		in.Words = in.Words[:n-1]
	}

	if in.Dir, err = os.Getwd(); err != nil {
		return in, fmt.Errorf("cannot determine the working directory: %w", err)
	}
	return in, nil
}

func (c *command) configuredShell() (string, error) {
	if _, err := c.Security(c.flagSet); err != nil { // loads the configuration
		return "", err
	}
	return c.Settings().Shell, nil
}

func read() connect.Need   { return connect.Read }
func resume() connect.Need { return connect.Resume }
func change() connect.Need { return connect.Change }

// batchNames returns the names for shell completion, or none if the cluster does not respond.
func (c *command) batchNames(ctx context.Context) (names []string) {
	c.timeout = 2 * time.Second

	_ = c.run(ctx, func(ctx context.Context) error {
		if err := c.open(ctx, connect.Read); err != nil {
			return err
		}

		all, err := c.session.Batches.List(ctx, batch.ListRequest{})
		for _, b := range all {
			names = append(names, reference(&b))
		}
		return err
	})
	return names
}

func (c *command) open(ctx context.Context, need connect.Need) (err error) {
	c.session, err = c.cluster.Open(ctx, c.address, need)
	return err
}

// run calls f within --timeout and closes the session. If f is interrupted, run says how
// to continue.
func (c *command) run(ctx context.Context, f func(context.Context) error) error {
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}

	err := f(ctx)
	if c.session != nil {
		defer func() { _ = c.session.Close() }() // every response has been received
	}

	if _, reported := errors.AsType[ExitCode](err); err == nil || reported || ctx.Err() == nil {
		return err
	}

	c.noteUnfinished()

	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &operate.Error{Code: operate.ExitTimeout, Err: fmt.Errorf("timed out after %v (--timeout)", c.timeout)}
	}
	return ExitCode(operate.ExitInterrupted)
}

func (c *command) noteUnfinished() {
	for _, b := range c.watched {
		if !b.Settled() {
			c.notef("%s continues; use `%s` or `%s`", title(&b), c.suggest("wait", &b), c.suggest("cancel", &b))
		}
	}
}

// notef prints a line on stderr, with the arguments escaped.
func (c *command) notef(format string, args ...any) {
	_, _ = textutil.SafeFprintf(c.Err, format+"\n", args...)
}

// suggest returns the command line that applies a gdask command to b.
func (c *command) suggest(verb string, b *batch.Summary) string {
	return strings.TrimSpace("gdask "+verb+" "+c.session.Hint()) + " " + reference(b)
}

// find returns the state of the batches that the user named. All projects share the names, so it
// points out those that may belong to another.
func (c *command) find(ctx context.Context, names []string) ([]batch.Summary, error) {
	found, err := c.session.Batches.List(ctx, batch.ListRequest{Batches: names})
	here, _ := os.Getwd() // may have been removed

	for _, b := range found {
		if b.Named && slices.Contains(names, b.Name) && batch.AreUnrelated(here, b.Directory) {
			c.notef("note: %s was submitted in another directory, %s", title(&b), b.Directory)
		}
	}
	return found, err
}

// get returns the state of one batch.
func (c *command) get(ctx context.Context, name string) (*batch.Summary, error) {
	found, err := c.find(ctx, []string{name})
	if err != nil {
		return nil, err
	}
	return &found[0], nil
}

// eachTask calls f for the tasks that r selects, one page at a time. It returns the index
// at which a later call should continue.
func (c *command) eachTask(ctx context.Context, r batch.TasksRequest, f func(*batch.Task) error) (next int, err error) {
	for {
		page, err := c.session.Batches.Tasks(ctx, r)
		if err != nil {
			return r.From, err
		}

		for i := range page.Tasks {
			if err := f(&page.Tasks[i]); err != nil {
				return r.From, err
			}
		}

		r.From = page.Next
		if !page.More {
			return r.From, nil
		}
	}
}

func number(b *batch.Summary) string { return strconv.FormatInt(b.Number, 10) }

// reference returns the argument by which users refer to b.
func reference(b *batch.Summary) string {
	if b.Named {
		return b.Name
	}
	return number(b)
}

func title(b *batch.Summary) string { return fmt.Sprintf("batch %d (%s)", b.Number, b.Name) }

// formatThousands formats a count with separators.
func formatThousands(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", formatThousands(n/1000), n%1000)
}

func tasks(n int) string {
	if n == 1 {
		return "1 task"
	}
	return formatThousands(n) + " tasks"
}
