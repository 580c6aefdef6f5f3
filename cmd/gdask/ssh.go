package main

import (
	"maps"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/builtin/cluster/ssh"
	"github.com/gdask/gdask/cmd/gdask/service"
	"github.com/gdask/gdask/cmd/gdask/settings"
	"github.com/gdask/gdask/core/cluster"
)

// sshCommand is shorthand for `gdask --cluster=ssh` that takes the hosts as arguments,
// like `dask ssh`.
func (a *app) sshCommand() *cobra.Command {
	var pidFile, hostFile string
	cmd := &cobra.Command{
		Use: "ssh HOST...", Short: "Run a scheduler here, and workers on hosts that you reach by SSH",
		Long: "Run a scheduler and a dashboard here, and a worker on each HOST, until Ctrl-C. `ssh HOST` must\n" +
			"log in without a question; everything in ~/.ssh/config counts. The hosts need nothing else: gdask\n" +
			"copies itself there. A host that is given twice runs two workers.\n\n" +
			"Other machines can connect to the scheduler, with the token that the workers get. Encrypt the\n" +
			"connections with --security.",
		Example: "  gdask ssh node1 me@node2\n  gdask ssh --hostfile hosts.txt --worker-class python --security",
		Args:    arguments(0, 10_000, ""),
		RunE: func(cmd *cobra.Command, hosts []string) error {
			if hostFile != "" {
				text, err := os.ReadFile(hostFile)
				if err != nil {
					return err
				}
				hosts = append(hosts, hostsOf(string(text))...)
			}
			if len(hosts) == 0 {
				return usagef("gdask ssh needs the names of hosts, or a --hostfile that has some")
			}
			a.complete = func(s *settings.Settings) error { return useHosts(&s.Options, hosts) }
			s, err := a.loadCluster(cmd.Flags())
			if err != nil {
				return err
			}
			return service.WithPidFile(pidFile, func() error { return a.runCluster(cmd.Context(), s) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&hostFile, "hostfile", "", "`file` with more hosts, one on each line")
	addClusterFlags(f, &pidFile)
	f.Lookup("n-workers").Usage = "number of workers (default one for each host)"
	f.Lookup("threads-per-worker").Usage = "number of tasks that each worker runs at a time (default the cores of its host)"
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
		return usagef("gdask ssh starts workers by SSH, but cluster.manager is %q; remove that, or use gdask --cluster=%[1]s", o.Manager)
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
