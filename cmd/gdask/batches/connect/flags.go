// Package connect finds the cluster for the batch commands, starts one in the background
// if necessary, and keeps reaching it across restarts.
package connect

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// Need is what a command requires if no cluster is running.
type Need int

const (
	// Read only reads batches, which needs no cluster.
	Read Need = iota
	// Resume restarts the background cluster, if there was one.
	Resume
	// Start starts the background cluster.
	Start
)

// Flags holds the flags that select a cluster.
type Flags struct {
	// Threads and Memory are what each task needs, if known. Set them before Open, so that a
	// new background cluster asks for large enough jobs.
	Threads int
	Memory  int64
	// Batches holds the names or numbers that the command refers to, if any. Set it before
	// Open, so that it can choose the cluster that has them.
	Batches []string

	program *operate.Program
	flags   *pflag.FlagSet
	file    string
	manager string
}

// AddTo adds --scheduler-file to cmd, and --cluster if the command may start a cluster.
func (f *Flags) AddTo(p *operate.Program, cmd *cobra.Command, mayStart bool) {
	f.program, f.flags = p, cmd.Flags()
	operate.AddSchedulerFile(f.flags, &f.file)
	if mayStart {
		f.flags.StringVar(&f.manager, "cluster", "", "run in the background cluster, with workers from this `manager`: local, ssh, slurm, kubernetes or a plugin")
	}
}

// Split separates the address or cluster name, if any, from the other arguments.
func (f *Flags) Split(args []string) (address string, others []string) {
	if f.file == "" && len(args) > 0 && operate.IsCluster(args[0]) {
		return args[0], args[1:]
	}
	return "", args
}

// Open connects to the cluster. The caller must close the session.
func (f *Flags) Open(ctx context.Context, address string, _ Need) (*Session, error) {
	o, err := f.program.Security(f.flags)
	if err != nil {
		return nil, err
	}
	s := &Session{err: f.program.Err, security: o.ForClients(), hint: address}
	if f.file != "" {
		s.hint = "--scheduler-file " + f.file
	}
	s.Batches = s.request
	s.locate = func(ctx context.Context) (*schedulerfile.File, error) { return f.program.Locate(ctx, address, f.file) }
	if _, err := s.connect(ctx); err != nil {
		return nil, err
	}
	return s, nil
}
