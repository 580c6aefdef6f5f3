package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/core/cluster/settings"
)

const helpIntroduction = `gdask runs Go functions, Dask programs and commands in parallel, on one machine or on a cluster.
Without a command, it runs a scheduler, workers and a dashboard until you press Ctrl-C.

Usage:
  gdask [command] [flags]

Examples:
  gdask --worker-class=mycustom --plugin-dir=plugins      # start workers of your own class
  gdask --config cluster.yaml run -- python job.py        # run a program on a temporary cluster
  ls *.csv | gdask submit --each-line - --wait -- wc {}   # run a command for each file
`

const helpConclusion = `
More help:
  gdask help all          every command and flag
  gdask COMMAND --help    one command
  gdask config print      every configuration key
`

var (
	everydayCommands = []string{"run", "submit", "batches", "status", "logs", "scale", "stop", "scheduler", "worker", "plugin", "config", "version"}

	// everydayFlags has shorter descriptions than the flags themselves.
	everydayFlags = []struct{ name, value, usage string }{
		{"config", "file", "YAML or JSON configuration file"},
		{"worker-class", "name", "how workers run tasks; a,b combines classes"},
		{"plugin-dir", "directory", "where to look for plugins first"},
		{"n-workers", "n", "number of workers"},
		{"threads-per-worker", "n", "concurrent tasks per worker"},
		{"memory-limit", "size", "memory per worker, such as 2GiB"},
		{"adapt", "min:max", "scale with the load"},
		{"cluster", "manager", "local, ssh, slurm, kubernetes or a plugin"},
		{"port", "port", "scheduler port"},
		{"dashboard-address", "addr", "host:port, :port or none"},
	}
)

// overview returns the output of `gdask --help`, which must fit on a screen.
func overview(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString(helpIntroduction + "\nEveryday commands:\n")
	for _, name := range everydayCommands {
		command, _, _ := root.Find([]string{name}) // TestHelp_FitsOnScreen checks the names
		fmt.Fprintf(&b, "  %-10s %s\n", name, command.Short)
	}

	fmt.Fprintf(&b, "\n%-72s %s\n", "Everyday flags:", "Configuration key:")
	keys := settings.ClusterFlagKeys()
	for _, f := range everydayFlags {
		line := fmt.Sprintf("  %-25s %-44s %s", "--"+f.name+" "+f.value, f.usage, keys[f.name])
		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	return b.String() + helpConclusion
}

// shortenHelp replaces the root's help with the overview, and moves it to `gdask help all`.
func shortenHelp(root *cobra.Command) {
	all := &cobra.Command{Use: "all", Short: "Every command and flag"}
	root.AddCommand(all)

	complete := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		switch cmd {
		case root:
			_, _ = fmt.Fprint(cmd.OutOrStdout(), overview(root))
		case all:
			root.InitDefaultHelpFlag()
			root.InitDefaultVersionFlag()
			complete(root, args)
		default:
			complete(cmd, args)
		}
	})
}
