package main

import (
	"maps"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/builtin/cluster/ssh"
	"github.com/gdask/gdask/cmd/gdask/service"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
)

// sshCommand is shorthand for `gdask --cluster=ssh` that takes the hosts as arguments,
// like `dask ssh`.
func (a *app) sshCommand() *cobra.Command {
	var pidFile, hostFile string
	cmd := &cobra.Command{
		Use:   "ssh HOST...",
		Short: "Run a local scheduler and start workers over SSH",
		Long: "Run a scheduler and a dashboard on this machine and a worker on each HOST, until interrupted with\n" +
			"Ctrl-C. `ssh HOST` must log in without prompting; ~/.ssh/config is honored. Nothing needs to be\n" +
			"installed on the hosts, because gdask copies itself there. List a host twice to run two workers.\n\n" +
			"Connections are encrypted with generated certificates, which your programs on this machine find\n" +
			"automatically. To use the token without encryption instead, pass --protocol=tcp.",
		Example: "  gdask ssh node1 me@node2\n  gdask ssh --hostfile hosts.txt --worker-class python",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, hosts []string) error {
			if hostFile != "" {
				text, err := os.ReadFile(hostFile)
				if err != nil {
					return err
				}
				hosts = append(hosts, hostsOf(string(text))...)
			}

			if len(hosts) == 0 {
				return usagef("gdask ssh requires at least one host, as an argument or in --hostfile")
			}

			a.complete = func(s *settings.Settings) error { return useHosts(&s.Options, hosts) }
			s, err := a.loadCluster(cmd.Flags())
			if err != nil {
				return err
			}
			return service.WithPidFile(pidFile, func() error { return a.runCluster(cmd.Context(), s, nil) })
		},
	}

	f := cmd.Flags()
	f.StringVar(&hostFile, "hostfile", "", "`file` listing additional hosts, one per line")
	addClusterFlags(f, &pidFile)
	f.Lookup("n-workers").Usage = "number of workers (default one per host)"
	f.Lookup("threads-per-worker").Usage = "number of tasks each worker runs concurrently (default the host's number of cores)"

	for _, name := range []string{"cluster", "processes", "no-processes"} {
		_ = f.MarkHidden(name) // fails only for unknown flags
	}

	return cmd
}

// hostsOf parses a host file, skipping comments and empty lines.
func hostsOf(text string) (hosts []string) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		hosts = append(hosts, strings.Fields(line)...)
	}
	return hosts
}

// useHosts configures the ssh cluster manager to start one worker per host, unless the
// number of workers is already configured.
func useHosts(o *cluster.LocalOptions, hosts []string) error {
	if o.Manager != "" && o.Manager != ssh.Name {
		return usagef("gdask ssh conflicts with cluster.manager %q; remove that key or use gdask --cluster=%[1]s",
			o.Manager)
	}

	o.Manager = ssh.Name
	m := o.Plugins.Managers[ssh.Name]
	config := map[string]any{}
	maps.Copy(config, m.Config)
	config["hosts"] = hosts
	m.Config = config
	o.Plugins.Managers[ssh.Name] = m

	if o.Workers == 0 && o.Adapt == nil {
		o.Workers = len(hosts)
	}
	if o.Host == "" && o.Interface == "" {
		o.Host = "0.0.0.0"
	}
	return nil
}
