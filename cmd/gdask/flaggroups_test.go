package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/cluster/settings"
)

// Every `gdask worker` flag should have an equivalent in `gdask`.
func TestFlags_ClusterHasWorkerFlags(t *testing.T) {
	others := map[string]string{
		"nworkers":        "--n-workers",
		"nthreads":        "--threads-per-worker",
		"nanny":           "--processes",
		"no-nanny":        "--no-processes",
		"scheduler-file":  "names the scheduler, which the cluster has itself",
		"death-timeout":   "the workers end with the cluster",
		"worker-port":     "only this machine connects to them",
		"nanny-port":      "only this machine connects to them",
		"listen-address":  "--host and --port",
		"contact-address": "only this machine connects to them",
		"no-dashboard":    "--dashboard-address=none, which is that of the scheduler",
	}

	a := &app{}
	cluster := a.clusterCommand().Flags()
	a.workerCommand().Flags().VisitAll(func(f *pflag.Flag) {
		if _, ok := others[f.Name]; !ok && cluster.Lookup(f.Name) == nil {
			t.Errorf("`gdask` has no flag --%s", f.Name)
		}
		delete(others, f.Name)
	})

	if len(others) > 0 {
		t.Errorf("`gdask worker` does not have %v", others)
	}
}

func TestHelp_ShowsDefaultOnce(t *testing.T) {
	for _, of := range []string{"adapt", "report", "profile"} {
		r := command(t, environ(t), of, "--help")
		r.want(t, exitOK, "--timeout duration")
		if strings.Contains(r.out, "(default 0s)") {
			t.Errorf("gdask %s --help has a default that is none:\n%s", of, r.out)
		}
	}
}

func TestFlags_SetKeys(t *testing.T) {
	a := &app{environ: environ(t)}
	f := a.clusterCommand().Flags()

	args := []string{
		"--resources=GPU=2 MEM=10e9", "--lifetime=1h", "--lifetime-stagger=1m", "--lifetime-restart", "--preload=a", "--preload-nanny=b", "--preload-argv=c",
		"--tls-cert=/c", "--tls-ca-file=/a", "--adapt=1:3", "--cluster=subprocess",
	}
	if err := f.Parse(args); err != nil {
		t.Fatal(err)
	}

	s, err := a.load(f, settings.ClusterFlagKeys())
	if err != nil {
		t.Fatal(err)
	}

	o := s.Options
	if r := o.Worker.Resources; r["GPU"] != 2 || r["MEM"] != 10e9 {
		t.Errorf("resources %v", r)
	}
	if o.Plugins.Lifetime.Duration.Hours() != 1 || !o.Plugins.Lifetime.Restart || o.Worker.Preload.Names[0] != "a" ||
		o.Worker.Preload.Args[0] != "c" || o.Plugins.Nanny.Preload.Names[0] != "b" {
		t.Errorf("%+v", o)
	}
	if o.Security.Scheduler.Cert != "/c" || o.Security.Worker.Cert != "/c" || o.Security.Client.Cert != "" {
		t.Errorf("certificates: %+v", o.Security)
	}
	if o.Manager != "subprocess" || o.Adapt == nil || o.Adapt.Maximum != 3 {
		t.Errorf("%s, %+v", o.Manager, o.Adapt)
	}
}

func TestHelp_FitsOnScreen(t *testing.T) {
	r := command(t, environ(t), "--help")
	r.want(t, exitOK, "Examples:", "gdask help all")

	lines := strings.Split(r.out, "\n")
	if len(lines) > 50 || slices.ContainsFunc(lines, func(line string) bool { return len(line) > maxHelpWidth }) {
		t.Errorf("the help exceeds 50 lines or %d columns:\n%s", maxHelpWidth, r.out)
	}

	all := command(t, environ(t), "help", "all")
	all.want(t, exitOK, "salvage", "distributed.scheduler.idle-timeout]", "plugins.dirs]")
	for _, name := range everydayCommands {
		all.want(t, exitOK, "\n  "+name+" ")
	}
	for _, f := range everydayFlags {
		all.want(t, exitOK, " --"+f.name+" ")
	}
}

func TestHelp_WrapsEveryCommand(t *testing.T) {
	var check func(c *cobra.Command)
	check = func(c *cobra.Command) {
		args := strings.Fields(c.CommandPath() + " --help")[1:]
		wide := command(t, environ(t, "COLUMNS=100"), args...).out
		for _, width := range []int{60, 80} {
			narrow := command(t, environ(t, fmt.Sprint("COLUMNS=", width)), args...).out
			if !slices.Equal(strings.Fields(narrow), strings.Fields(wide)) {
				t.Errorf("%s has other words at %d columns:\n%s", args, width, narrow)
			}

			for line := range strings.Lines(narrow) {
				isExample := strings.Contains(c.Example+helpIntroduction, strings.TrimSpace(line))
				if n := utf8.RuneCountInString(line) - 1; n > 80 || (n > width && !isExample) {
					t.Errorf("%s at %d columns has the line %q", args, width, line)
				}
			}
		}

		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check((&app{}).root())

	command(t, environ(t, "COLUMNS=50"), "completion", "zsh", "--help").want(t, exitOK, "\tgdask completion zsh > $(brew --prefix)/share")
}

func TestHelp_StartDoesNotSuggestRestart(t *testing.T) {
	command(t, environ(t), "start").want(t, exitUsage, "run gdask without a command")
}

func TestArguments_ListsHaveNoLimit(t *testing.T) {
	root := (&app{}).root()
	for _, name := range []string{"run", "ssh", "retire", "restart"} {
		cmd, _, _ := root.Find([]string{name})
		if err := cmd.ValidateArgs(slices.Repeat([]string{"a"}, 20_000)); err != nil {
			t.Errorf("gdask %s rejects 20,000 arguments: %.100s", name, err)
		}
	}
}
