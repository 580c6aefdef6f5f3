package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestRoot_SuggestsForTypos(t *testing.T) {
	for _, c := range []struct {
		args          []string
		waitForOutput string
	}{
		{[]string{"shceduler"}, `unknown command "shceduler" for gdask; did you mean "scheduler"?`},
		{[]string{"zebra"}, `unknown command "zebra" for gdask; run 'gdask --help'`},
		{[]string{"plugin", "zebra"}, "available commands: "},
		{[]string{"plugin", "lst"}, `did you mean "list"?`},
		{[]string{"scheduler", "--prot", "tcp"}, `unknown flag --prot; did you mean "--port"?`},
		{[]string{"--n-wrokers=2"}, `unknown flag --n-wrokers; did you mean "--n-workers"?`},
		{[]string{"scheduler", "--port", "high"}, "--port"},
		{[]string{"version", "now"}, "takes no arguments"},
		{[]string{"plugin", "inspect"}, "requires a plugin name"},
		{[]string{"worker"}, "requires a scheduler address"},
		{[]string{"worker", "tcp://127.0.0.1:1", "--scheduler-file", "x"}, "mutually exclusive"},
		{[]string{"worker", "tcp://127.0.0.1:1", "--nworkers=0"}, "use at least 1"},
		{[]string{"bench", "--processes", "--threads"}, "mutually exclusive"},
		{[]string{"bench", "--n", "10x"}, `invalid --n value "10x"`},
		{[]string{"bench", "crashes", "--scale", "0"}, "invalid --scale value 0"},
		{[]string{"bench", "noop", "--scale", "2"}, "--scale only applies to"},
		{[]string{"bench", "crashes", "--threads"}, "--threads does not apply"},
	} {
		t.Run(strings.Join(c.args, " "), func(t *testing.T) {
			command(t, environ(t), c.args...).want(t, exitUsage, "Error: ", c.waitForOutput, "--help' for usage.")
		})
	}
}

func TestFlags_Underscores(t *testing.T) {
	command(t, environ(t), "scheduler", "--log_level=wran").want(t, exitFailed, `did you mean "warn"?`)
}

func TestHelp_CommandGroups(t *testing.T) {
	command(t, environ(t), "plugin").want(t, exitOK, "inspect", "verify", "new", "test")
	command(t, environ(t), "--help").want(t, exitOK, "scheduler", "worker", "plugin", "config", "version")
}

func TestHelp_DescribesEveryCommand(t *testing.T) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Short == "" {
			t.Errorf("%s has no description", c.CommandPath())
		}

		for _, sub := range c.Commands() {
			walk(sub)
		}
	}

	a := &app{}
	root := a.root()
	root.InitDefaultHelpCmd()
	walk(root)
}
