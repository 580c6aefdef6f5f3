package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	requestTimeout = 2 * time.Minute // for the scheduler's response
	connectTimeout = 5 * time.Second // for connecting to the scheduler
)

// Query holds the flags of commands that query a running cluster.
type Query struct {
	program     *Program
	flags       *pflag.FlagSet // the command's flags
	file        string
	timeout     time.Duration
	json        bool
	longRunning bool // long-running command; the timeout applies to each request
	others      bool // whether the command takes arguments other than the address
	stops       bool // whether the command shuts the cluster down
}

// AddTo adds the query flags to cmd.
func (q *Query) AddTo(p *Program, cmd *cobra.Command) {
	q.program = p
	q.flags = cmd.Flags()
	AddSchedulerFile(q.flags, &q.file)
	flagvalue.DurationVar(q.flags, &q.timeout, "timeout", requestTimeout, "give up after this `duration`")
}

// AddSchedulerFile adds the --scheduler-file flag.
func AddSchedulerFile(f *pflag.FlagSet, file *string) {
	f.StringVar(file, "scheduler-file", "", "JSON `file` containing the scheduler address, used instead of ADDRESS")
}

func (q *Query) addJSON(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&q.json, "json", false, "print JSON with stable field names")
}

// hostPort matches host:port. The host cannot be a plain number, so that 1:10 is parsed
// as a range.
var hostPort = lazyregexp.New(`^(\[[0-9a-fA-F:.%]+\]|[A-Za-z0-9._-]*[A-Za-z._-][A-Za-z0-9._-]*|\d+(\.\d+){3}):\d{1,5}$`)

// isAddress reports whether arg is a scheduler address as opposed to a name.
func isAddress(arg string) bool {
	address, err := comm.ReadAddress(arg)
	return strings.Contains(arg, "://") || (err == nil && hostPort().MatchString(address))
}

// split separates the address, if any, from the other arguments. The name of a cluster
// running on this machine also counts as an address.
func (q *Query) split(args []string) (address string, others []string) {
	switch {
	case q.file != "" || len(args) == 0:
		return "", args
	case IsCluster(args[0]) || !q.others:
		return args[0], args[1:]
	}
	return "", args
}

// IsCluster reports whether arg is a scheduler address or the name of a cluster on this machine.
func IsCluster(arg string) bool {
	return isAddress(arg) || (isName(arg) && slices.Contains(clusterNames(), arg))
}

// isName reports whether arg is not a number. Numbers always refer to workers or worker counts.
func isName(arg string) bool { return strings.Trim(arg, "-0123456789") != "" }

// Arguments returns a validator that accepts between minArgs and maxArgs arguments in addition
// to the address. names describes them in error messages.
func (q *Query) Arguments(minArgs, maxArgs int, names string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		q.others = maxArgs > 0

		_, others := q.split(args)
		switch {
		case len(others) < minArgs:
			return usagef("%s requires %s", cmd.CommandPath(), names)
		case len(others) > maxArgs && maxArgs == 0:
			return usagef("%s takes only a scheduler address or cluster name, got %q", cmd.CommandPath(), args)
		case len(others) > maxArgs:
			return usagef("%s takes only %s, got %q", cmd.CommandPath(), names, others)
		}
		return nil
	}
}

// Run connects to the cluster specified by the flags, the first argument or the
// environment, falling back to the user's only cluster on this machine. It calls f with
// the client and the remaining arguments.
func (q *Query) Run(ctx context.Context, args []string, f func(context.Context, gdask.Admin, []string) error) (err error) {
	target, others := q.split(args)
	timeoutCtx, cancel := context.WithTimeout(ctx, q.timeout)
	defer cancel()

	o, err := q.program.Security(q.flags)
	if err != nil {
		return err
	}

	address, o, err := q.findScheduler(timeoutCtx, target, o.ForClients())
	if err != nil {
		return err
	}

	c, err := gdask.NewClient(timeoutCtx, address, gdask.ClientOptions{
		Name:       status.CommandClient,
		NotDefault: true,
		Timeout:    q.timeout,
		Security:   o,
		Transports: q.program.Transports(address),
		Stdout:     io.Discard,
		Stderr:     io.Discard,
	})
	if version, ok := errors.AsType[*wire.VersionError](err); ok && version.Theirs < wire.ProtocolVersion {
		return fmt.Errorf("the scheduler at %s has gdask protocol version %d, but this command has version %d; "+
			"stop the scheduler with a signal, which keeps its state, and start it with this gdask; "+
			"for the background cluster, `gdask batches background` says how", address, version.Theirs, wire.ProtocolVersion)
	}
	if err != nil {
		return q.explainTimeout(timeoutCtx, err)
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	runCtx := timeoutCtx
	if q.longRunning {
		runCtx = ctx
	}

	err = f(runCtx, c.Admin(), others)
	return q.explainTimeout(runCtx, WithoutRoute(err))
}

// explainTimeout gives err the ExitTimeout code if the command's deadline has passed.
func (q *Query) explainTimeout(ctx context.Context, err error) error {
	if err == nil || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return err
	}
	return &Error{Code: ExitTimeout, Err: fmt.Errorf("timed out after %v (--timeout): %w", q.timeout, err)}
}

// WithoutRoute reduces an error returned by the scheduler to the scheduler's own message.
// The request that caused it is of no use on the command line.
func WithoutRoute(err error) error {
	for e := err; e != nil; e = errors.Unwrap(e) {
		remote, ok := e.(*wire.RemoteError) //nolint:errorlint // errors.As would also match inside joined errors
		if ok && remote.ExceptionText != "" {
			return errors.New(remote.ExceptionText)
		}
	}
	return err
}

// Find returns the address of the scheduler specified by the arguments and flags, and the
// security options for connecting to it.
func (q *Query) Find(ctx context.Context, args []string) (string, security.Options, error) {
	address, _ := q.split(args)
	o, err := q.program.Security(q.flags)
	if err != nil {
		return "", o, err
	}
	return q.findScheduler(ctx, address, o)
}

// findScheduler returns a scheduler's address and o extended with its known credentials.
// Unlike a client, which retries until its timeout, it fails immediately if nothing is
// listening.
func (q *Query) findScheduler(ctx context.Context, target string, o security.Options) (string, security.Options, error) {
	f, err := q.program.Locate(ctx, target, q.file)
	if err != nil {
		return "", o, err
	}

	// Every job's cluster is called background, so that name chooses none of them.
	address, file := schedulerfile.FromEnvironment(q.program.Getenv)
	isGuess := target == "background" || target+q.file+address+file == ""
	if job := f.Origin.Job; q.stops && isGuess && job != "" && job != schedulerfile.CurrentJob(q.program.Getenv) {
		err := fmt.Errorf("the only such cluster belongs to job %s; to stop it from outside that job, run: gdask stop %s", job, f.Address)
		return "", o, &Error{Code: ExitNoCluster, Err: err}
	}

	_, err = q.program.Connect(ctx, f, o)
	return f.Address, f.ForClient(o), err
}

// Transports returns the comm plugin for address, with the directories, settings and secrets of the configuration, which
// a client does not read. If there is none, the client's own lookup reports that.
func (p *Program) Transports(address string) []comm.Transport {
	scheme, _ := comm.Split(address, comm.DefaultScheme)
	builtin, err := cluster.Transports()
	s := p.Settings()
	if err != nil || s == nil || slices.Contains(builtin.Schemes(), scheme) {
		return nil
	}

	// As for any client, the plugin's process is the cluster's, or else exits with this one.
	host, err := cluster.NewHost(s.Options.Plugins)
	if err != nil {
		return nil
	}

	transport, _, err := host.Transports().Lookup(address)
	if err != nil {
		return nil
	}
	return []comm.Transport{transport}
}

// Connect checks that a scheduler is listening, and returns the transports for connecting to
// it with o and the credentials in its file.
func (p *Program) Connect(ctx context.Context, f *schedulerfile.File, o security.Options) (*comm.Set, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	set, err := cluster.Transports()
	if err != nil {
		return nil, err
	}
	if set, err = set.With(p.Transports(f.Address)...); err != nil {
		return nil, err
	}
	set, err = set.WithSecurity(f.ForClient(o), security.Client)
	if err != nil {
		return nil, err
	}

	transport, rest, err := set.Lookup(f.Address)
	if err != nil {
		return nil, err
	}

	conn, err := transport.Dial(ctx, rest)
	if wire.IsFinal(err) { // the error already includes advice
		return nil, err
	}
	if err != nil && f.Path != "" {
		err = fmt.Errorf("cannot reach a scheduler at %s: %w", f.Address, err)
		return nil, &Error{Code: ExitNoCluster, Err: schedulerfile.Unreachable(f.Path, err)}
	}
	if err != nil {
		err = fmt.Errorf("cannot reach a scheduler at %s: %w; check that it is running and that "+
			"the address matches its \"Scheduler at\" line", f.Address, err)
		return nil, &Error{Code: ExitNoCluster, Err: err}
	}
	return set, conn.Close()
}

// Locate finds the scheduler specified by an argument, a scheduler file or the environment,
// falling back to the user's only scheduler on this machine.
func (p *Program) Locate(ctx context.Context, target, file string) (*schedulerfile.File, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	// An unknown name with a colon is parsed as an address, which gives a better error.
	malformed := strings.Contains(target, ":") && !slices.Contains(clusterNames(), target)
	if file != "" || target == "" || isAddress(target) || malformed {
		f, err := schedulerfile.Locate(ctx, target, file, p.Getenv)
		if err != nil {
			return nil, &Error{Code: ExitNoCluster, Err: err}
		}
		if f.Address != "" {
			return f, nil
		}
	}

	// Each job on a node can have its own cluster, even under the same name.
	running := schedulerfile.Published()
	job := schedulerfile.CurrentJob(p.Getenv)
	own := slices.DeleteFunc(slices.Clone(running), func(f *schedulerfile.File) bool { return f.Origin.Job != job })
	if f, err := choose(own, target); err == nil {
		return f, nil
	}
	return choose(running, target)
}

// choose returns the scheduler of the named cluster, or the only scheduler if name is empty.
func choose(running []*schedulerfile.File, name string) (*schedulerfile.File, error) {
	var found []*schedulerfile.File
	var list strings.Builder // all running clusters
	for _, f := range running {
		if name == "" || f.Cluster == name {
			found = append(found, f)
		}
		list.WriteString("\n  " + strings.TrimSpace(f.Cluster+" "+f.Address))
		if f.Origin.Job != "" {
			list.WriteString(" (job " + f.Origin.Job + ")")
		}
	}

	switch {
	case len(found) == 1:
		return found[0], nil
	case len(running) == 0:
		err := errors.New("no cluster is running on this machine for the current user; specify a " +
			"scheduler address or start a cluster with `gdask`")
		return nil, &Error{Code: ExitNoCluster, Err: err}
	case len(found) == 0:
		err := fmt.Errorf("cluster %q is not running on this machine; running clusters:%s", name, &list)
		return nil, &Error{Code: ExitNoCluster, Err: err}
	}

	return nil, usagef("multiple clusters are running on this machine; specify one by name or address:%s", &list)
}
