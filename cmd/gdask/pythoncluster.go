package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/builtin/cluster/ssh"
	"github.com/gdask/gdask/cmd/gdask/service"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/security"
)

// orphanedClusterTimeout is how long a cluster has to exit after its Python program. Cancelling
// jobs can take all of closeTimeout, and so can closing the graph reader.
const orphanedClusterTimeout = 2*closeTimeout + 10*time.Second

// orphanedPoolTimeout replaces it for LocalCluster, which has no jobs to cancel.
const orphanedPoolTimeout = 4 * time.Second

// pythonClusterReply tells gdask.Cluster how to connect.
type pythonClusterReply struct {
	Name      string           `json:"name"`
	Address   string           `json:"address"`
	Dashboard string           `json:"dashboard"`
	Security  security.Options `json:"security"`
}

// pythonClusterCommand is the process behind gdask.Cluster; see sdk/python/gdask/_clusters/clusterprocess.py.
// Keywords that may contain secrets are passed in files, because other users can read arguments and
// jobs inherit environment variables.
func (a *app) pythonClusterCommand() *cobra.Command {
	var pidFile, planned string
	cmd := &cobra.Command{
		Use:    "python-cluster {KEYS VARIABLES | --planned JSON}",
		Short:  "Run a cluster until the Python program that started it exits",
		Hidden: true,
		Args:   arguments(0, 2, "a configuration file and a JSON file with the workers' environment variables"),
		RunE: func(cmd *cobra.Command, args []string) error {
			timeout := orphanedClusterTimeout
			if planned != "" {
				timeout = orphanedPoolTimeout
			}

			ctx, stop, err := service.CancelOnParentExitWithin(cmd.Context(), timeout)
			if err != nil {
				return err
			}
			defer stop()

			var s *settings.Settings
			if len(args) == 2 {
				s, err = a.loadWithKeywords(cmd.Flags(), args[0], args[1])
			} else {
				s, err = a.loadPlanned(cmd.Flags(), planned)
			}
			if err != nil {
				return err
			}

			err = service.WithPidFile(pidFile, func() error {
				return a.withCluster(ctx, s, false, func(lc *cluster.LocalCluster) error { return a.servePython(ctx, lc) })
			})
			a.replyWithFailure(planned, err)
			return err
		},
	}

	addClusterFlags(cmd.Flags(), &pidFile)
	cmd.Flags().StringVar(&planned, "planned", "", "the workers that LocalCluster has chosen, as `JSON`")
	return cmd
}

// pythonOptionsCommand resolves the configuration for Python's cluster classes; see
// sdk/python/gdask/_clusters/configuration.py. The arguments name the keywords that the program has passed.
func (a *app) pythonOptionsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:    "python-options [KEYWORD...]",
		Short:  "Print what the configuration means for a Python program's cluster",
		Hidden: true,
		Args:   cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, keywords []string) error {
			a.snapshot = new(a.sources().Snapshot())
			s, err := a.load(cmd.Flags(), settings.ClusterFlagKeys())

			options := s.ForPython(cmd.Context(), keywords, err)
			options.Snapshot = a.snapshot
			return json.NewEncoder(textutil.RawWriter(a.out)).Encode(options)
		},
	}

	addClusterFlags(cmd.Flags(), new(string))
	return cmd
}

// snapshotEnv has the descriptor of a file with the snapshot that `gdask python-options` has printed. With it, all workers
// of a Python program's cluster load the same configuration, whenever they start.
const snapshotEnv = "GDASK_PYTHON_WORKER_SNAPSHOT"

// takeSnapshot reads the file of snapshotEnv, if there is one.
func (a *app) takeSnapshot() error {
	descriptor, err := strconv.ParseUint(a.takeEnv(snapshotEnv), 10, 31)
	if err != nil {
		return nil //nolint:nilerr // it is not set
	}

	file := os.NewFile(uintptr(descriptor), "snapshot of the configuration")
	return errors.Join(json.NewDecoder(file).Decode(&a.snapshot), file.Close())
}

// takeEnv returns an environment variable, and hides it from the command's children.
func (a *app) takeEnv(name string) string {
	value := a.getenv(name)
	a.environ = slices.DeleteFunc(slices.Clone(a.environ), func(e string) bool { return strings.HasPrefix(e, name+"=") })
	_ = os.Unsetenv(name) // it cannot fail for a valid name
	return value
}

// loadWithKeywords loads the configuration with the files of gdask.Cluster.
func (a *app) loadWithKeywords(f *pflag.FlagSet, keysFile, variablesFile string) (*settings.Settings, error) {
	text, err := os.ReadFile(variablesFile)
	if err != nil {
		return nil, err
	}

	var variables map[string]string
	if err := json.Unmarshal(text, &variables); err != nil {
		return nil, fmt.Errorf("invalid environment variables in %s: %w", variablesFile, err)
	}

	a.keywords = keysFile
	a.complete = func(s *settings.Settings) error {
		s.Options.Plugins.Nanny.Env = variables
		setRemoteDefaults(&s.Options)
		return nil
	}
	return a.loadCluster(f, settings.WithoutJournal, settings.WithoutHiddenOutput)
}

// setRemoteDefaults lets workers on other machines connect, and starts one on each SSH host, as
// `gdask ssh` does.
func setRemoteDefaults(o *cluster.LocalOptions) {
	isRemote := func(p cluster.PoolOptions) bool { return !cluster.StartsHere(p.Manager) }
	hasRemoteWorkers := !cluster.StartsHere(o.Manager) || slices.ContainsFunc(o.Pools, isRemote)
	if hasRemoteWorkers && o.Host == "" && o.Interface == "" {
		o.Host = "0.0.0.0"
	}

	if o.Manager == ssh.Name && o.Workers == 0 && o.Adapt == nil && len(o.Pools) <= 1 {
		hosts, _ := o.Plugins.Managers[ssh.Name].Config["hosts"].([]any) // the manager reports other values
		o.Workers = len(hosts)
	}
}

// servePython prints a [pythonClusterReply] as one line, and waits until the cluster should close.
func (a *app) servePython(ctx context.Context, lc *cluster.LocalCluster) error {
	reply, err := json.Marshal(pythonClusterReply{
		Name:      lc.Name(),
		Address:   lc.SchedulerAddress(),
		Dashboard: lc.DashboardLink(),
		Security:  lc.Security().WithAbsolutePaths(),
	})
	if err != nil {
		return err
	}

	if _, err := fmt.Fprintf(textutil.RawWriter(a.out), "Cluster: %s\n", reply); err != nil {
		return err
	}
	defer service.FreeMemoryWhenIdle(ctx)()
	if a.keywords == "" { // no tasks run in this process, as in `gdask scheduler`
		defer service.LimitHeapGrowth(ctx)()
	}

	select {
	case <-ctx.Done():
	case <-lc.Done():
	}
	return nil
}
