// Package connect finds the cluster for the batch commands, starts one in the background
// if necessary, and keeps reaching it across restarts.
//
// Each request for workers has its own pools, named batches-HASH after the first. A prologue or worker class makes the
// submitter's directory and environment part of the request, so the prologue runs in that environment. Other clusters
// run it in their own, and repeat its changes on the submitter's; see command.Origin.
//
// --sbatch overrides the configuration, and so do the sizes that a task needs. Flags enlarge a configuration's only pool;
// with several pools, they fill in only unset keys. A configured adapt or n-workers is exceeded only for requests that
// differ in more than size. If --time-limit is about the partition's maximum, tasks start only in fresh jobs.
package connect

import (
	"context"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// Need is what a command requires if no cluster is running.
type Need int

const (
	// Read only reads batches, which needs no cluster.
	Read Need = iota

	// Resume restarts the background cluster, if there was one.
	Resume

	// Change is like Resume, for a command that changes a batch.
	Change

	// Start is for submit, which starts the background cluster.
	Start
)

// Flags holds the flags that select a cluster.
type Flags struct {
	program *operate.Program
	flags   *pflag.FlagSet
	file    string
	manager string

	partition, account, class string
	sbatch, admission         []string
}

// AddTo adds --scheduler-file to cmd, and the flags that choose workers if the command adds tasks.
func (f *Flags) AddTo(p *operate.Program, cmd *cobra.Command, mayStart bool) {
	f.program = p
	f.flags = cmd.Flags()
	operate.AddSchedulerFile(f.flags, &f.file)
	if mayStart {
		f.flags.StringVar(&f.manager, "cluster", "",
			"run in the background cluster, with workers from this `manager`: local, ssh, slurm, slurm-allocation, kubernetes or a plugin")
		f.flags.StringVar(&f.partition, "partition", "", "Slurm `partition` of the batch's jobs")
		f.flags.StringVar(&f.account, "account", "", "Slurm `account` to charge the batch's jobs to")
		f.flags.StringArrayVar(&f.sbatch, "sbatch", nil, "pass this `option` to sbatch for the batch's jobs, as in --sbatch=--qos=long; repeatable")
		f.flags.StringVar(&f.class, "worker-class", "",
			"run the batch on workers of this `class`, or of a list such as audit,cache, in the background cluster")
		f.flags.StringSliceVar(&f.admission, "admission", nil, "`names` of the background cluster's admission plugins; may be repeated")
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

// backgroundFlag returns a flag that was given and applies only to the background cluster, or "".
func (f *Flags) backgroundFlag() string {
	for _, name := range []string{"cluster", "partition", "account", "worker-class"} {
		if flag := f.flags.Lookup(name); flag != nil && flag.Value.String() != "" {
			return "--" + name
		}
	}
	if len(f.admission) > 0 {
		return "--admission"
	}
	if len(f.sbatchOptions()) > 0 {
		return "--sbatch"
	}
	return ""
}

// sbatchOptions returns the values of --sbatch. An empty one only removes the batch's stored options.
func (f *Flags) sbatchOptions() []string {
	return slices.DeleteFunc(slices.Clone(f.sbatch), func(option string) bool { return option == "" })
}

// selectsWorkers reports whether the configuration asks for workers or plugins that another cluster may not have.
func (f *Flags) selectsWorkers() bool {
	s := f.program.Settings()
	if s == nil {
		return false
	}

	selectsPlugins := f.selectsCluster() && (s.IsSet("worker-class") || s.IsSet("admission"))
	return s.IsSet("cluster.manager") || s.IsSet("pools") || selectsPlugins
}

// ApplySlurmFlags sets the fields of r that a dry run shows.
func (f *Flags) ApplySlurmFlags(r *record.BatchRequest) { f.applyTo(r, origin{}) }

// applyTo sets the fields of r that have flags. A batch keeps its own values for the others.
func (f *Flags) applyTo(r *record.BatchRequest, from origin) {
	choose := func(flag, value, stored string) string {
		if f.flags.Changed(flag) || !from.isOwn {
			return value
		}
		return stored
	}

	if f.manager != "" && f.manager != slurm.Name {
		from.Partition = ""
		from.Account = ""
		from.Sbatch = nil
	}

	r.Partition = choose("partition", f.partition, from.Partition)
	r.Account = choose("account", f.account, from.Account)
	r.WorkerClass = choose("worker-class", f.class, from.WorkerClass)

	r.Sbatch = f.sbatchOptions()
	if from.isOwn && len(f.sbatch) == 0 {
		r.Sbatch = from.Sbatch
	}
}

// isBackgroundAddress reports whether the background cluster listens at address.
func (f *Flags) isBackgroundAddress(address string) bool {
	dir, err := backgroundDirectory(f.program.Getenv)
	if err != nil || address == "" {
		return false
	}

	info := (&Session{dir: dir}).readStartupInfo()
	published := schedulerfile.Find(address)
	return info != nil && published != nil && published.ID == info.ID
}

// Open returns a session, which the caller must close. If the user named no cluster, the
// first request decides which one to use, and starts the background cluster if necessary.
func (f *Flags) Open(ctx context.Context, address string, need Need) (*Session, error) {
	o, err := f.program.Security(f.flags)
	if err != nil {
		return nil, err
	}

	s := &Session{flags: f, security: o.ForClients(), reconnectTimeout: reconnectTimeout, need: need, hint: address}
	s.Batches = s.call
	s.willChange = need == Change || need == Start

	if f.flags.Lookup("cluster") != nil && f.isBackgroundAddress(address) {
		address = backgroundName
	}

	flag := f.backgroundFlag()
	named := f.file != "" || (address != "" && address != backgroundName)
	if named && flag != "" {
		return nil, usagef("%s applies to the background cluster; remove it, or remove the address or --scheduler-file", flag)
	}

	// A retry must find its batch as it would without the flag, since every cluster has a batch 1.
	s.chosen = address != "" || (flag != "" && need == Start)
	envAddress, envFile := schedulerfile.FromEnvironment(f.program.Getenv)
	inEnvironment := envAddress != "" || envFile != ""
	if !named && (s.chosen || !inEnvironment) {
		s.dir, err = backgroundDirectory(f.program.Getenv)
		s.ownDir = s.dir
		if err == nil && flag != "" && (inEnvironment || len(otherClusters(s.readStartupInfo())) > 0) {
			s.hint = backgroundName
		}
		if err == nil || s.chosen || len(schedulerfile.Published()) == 0 {
			return s, err
		}
	}

	if need == Start && f.selectsCluster() && f.selectsWorkers() {
		s.notef("the cluster has its own workers; to use those in the configuration, run `gdask submit background`")
	}

	if f.file != "" {
		s.hint = "--scheduler-file " + shellquote.Quote(f.file)
	}

	s.chosen = true
	s.locate = func(ctx context.Context) (*schedulerfile.File, error) { return f.program.Locate(ctx, address, f.file) }
	if s.link, err = s.reach(ctx); err != nil {
		return nil, err
	}

	return s, nil
}
