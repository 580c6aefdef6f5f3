// Package connect finds the cluster for the batch commands, starts one in the background
// if necessary, and keeps reaching it across restarts.
package connect

import (
	"context"
	"errors"
	"strings"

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

	// Start is for submit, which starts the background cluster.
	Start
)

// Flags holds the flags that select a cluster.
type Flags struct {
	program *operate.Program
	flags   *pflag.FlagSet
	file    string
	manager string
}

// AddTo adds --scheduler-file to cmd, and --cluster if the command may start a cluster.
func (f *Flags) AddTo(p *operate.Program, cmd *cobra.Command, mayStart bool) {
	f.program = p
	f.flags = cmd.Flags()
	operate.AddSchedulerFile(f.flags, &f.file)
	if mayStart {
		f.flags.StringVar(&f.manager, "cluster", "",
			"run in the background cluster, with workers from this `manager`: local, ssh, slurm, kubernetes or a plugin")
	}
}

// IsCluster reports whether an argument is an address or the name of a cluster.
func IsCluster(arg string) bool { return arg == backgroundName || operate.IsCluster(arg) }

// Split separates the address or cluster name, if any, from the other arguments.
func (f *Flags) Split(args []string) (address string, others []string) {
	if f.file == "" && len(args) > 0 && IsCluster(args[0]) {
		return args[0], args[1:]
	}
	return "", args
}

// selectsCluster reports whether the command has --cluster or a configuration file.
func (f *Flags) selectsCluster() bool { return f.manager != "" || len(f.program.Sources().Files) > 0 }

// Open returns a session, which the caller must close. If the user named no cluster, the
// first request decides which one to use, and starts the background cluster if necessary.
func (f *Flags) Open(ctx context.Context, address string, need Need) (*Session, error) {
	o, err := f.program.Security(f.flags)
	if err != nil {
		return nil, err
	}

	s := &Session{flags: f, security: o.ForClients(), reconnectTimeout: reconnectTimeout, need: need, hint: address}
	s.Batches = s.call

	named := f.file != "" || (address != "" && address != backgroundName)
	if named && f.manager != "" {
		return nil, &operate.Error{
			Code: operate.ExitUsage,
			Err: errors.New("--cluster applies to the background cluster; " +
				"remove it, or remove the address or --scheduler-file"),
		}
	}

	s.chosen = address != "" || f.manager != ""
	envAddress, envFile := schedulerfile.FromEnvironment(f.program.Getenv)
	inEnvironment := envAddress != "" || envFile != ""
	if !named && (s.chosen || !inEnvironment) {
		s.dir, err = backgroundDirectory(f.program.Getenv)
		s.ownDir = s.dir
		if err == nil && f.manager != "" && (inEnvironment || len(otherClusters(s.readStartupInfo())) > 0) {
			s.hint = backgroundName
		}
		if err == nil || s.chosen || len(schedulerfile.Published()) == 0 {
			return s, err
		}
	}

	if f.file != "" {
		s.hint = "--scheduler-file '" + strings.ReplaceAll(f.file, "'", `'\''`) + "'"
	}

	s.chosen = true
	s.locate = func(ctx context.Context) (*schedulerfile.File, error) { return f.program.Locate(ctx, address, f.file) }
	if s.link, err = s.reach(ctx); err != nil {
		return nil, err
	}

	return s, nil
}
