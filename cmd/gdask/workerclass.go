package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// classFlag is the value of --worker-class. As for other flags, the last value wins, but a
// user who repeats this one probably wants both classes.
type classFlag struct {
	pflag.Value
	app *app
}

func (f classFlag) Set(value string) error {
	if earlier := f.String(); earlier != "" && value != "" && earlier != value {
		_, _ = textutil.SafeFprintf(f.app.err, "gdask: warning: --worker-class is repeated, so %s replaces %s; "+
			"to use both, pass --worker-class=%s,%s\n", value, earlier, earlier, value)
	}
	return f.Value.Set(value)
}

// completeClasses completes the last name in a list of worker classes.
func (a *app) completeClasses(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	names, directive := a.completePlugins(pluginhandshake.KindWorker)(cmd, args, typed)
	outer := typed[:strings.LastIndexByte(typed, ',')+1]
	for i := range names {
		names[i] = outer + names[i]
	}
	return names, directive
}

// poolClassWarning returns a warning for workers that belong to no pool, if only pools select
// a class, or else "".
func poolClassWarning(o *cluster.LocalOptions) string {
	for _, p := range o.Pools {
		if o.WorkerClass == "" && cluster.HasCustomClass(p.WorkerClass) {
			return fmt.Sprintf("these workers belong to no pool, so pools.%s.worker-class does not apply to them, "+
				"and their tasks do not run under %s", p.Name, p.WorkerClass)
		}
	}
	return ""
}

// legacyPythonClassCommand is what earlier releases of the Python package run instead of python-options.
func (a *app) legacyPythonClassCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "python-worker-class",
		Short:  "Print the worker class and admission plugins that the configuration selects",
		Hidden: true,
		Args:   arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := a.load(cmd.Flags(), settings.WorkerFlagKeys())
			if s == nil { // the start of the cluster reports errors in other keys
				return err
			}

			return operate.WriteJSON(a.out, map[string]string{
				"class":     cluster.WorkerClass(s.Options.WorkerClass),
				"admission": strings.Join(s.Options.Admission, ","),
				"warning":   poolClassWarning(&s.Options),
			})
		},
	}
}
