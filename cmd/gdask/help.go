package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

const helpIntroduction = `gdask runs Go functions, Dask programs and commands in parallel, on one machine or on a cluster.
Without a command, it runs a scheduler, workers and a dashboard until you press Ctrl-C.

Usage:
  gdask [command] [flags]

Examples:
  gdask --worker-class=mycustom            # start workers of your own class
  gdask run -- python job.py               # run a job on a temporary cluster
  gdask submit --wait -- wc {} ::: *.csv   # run a command for each file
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
		fmt.Fprintf(&b, "  %-9s  %s\n", name, command.Short)
	}

	b.WriteString("\nEveryday flags:\n")
	for _, f := range everydayFlags {
		fmt.Fprintf(&b, "  %-25s  %s\n", "--"+f.name+" "+f.value, f.usage)
	}
	return b.String() + helpConclusion
}

// shortenHelp replaces the root's help with the overview, and moves it to `gdask help all`.
// It also wraps every command's help.
func (a *app) shortenHelp(root *cobra.Command) {
	all := &cobra.Command{Use: "all", Short: "Every command and flag"}
	root.AddCommand(all)

	complete := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		var text strings.Builder
		root.SetOut(&text)
		defer func() {
			root.SetOut(a.out)
			_, _ = fmt.Fprint(a.out, wrapHelp(text.String(), a.helpWidth()))
		}()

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
