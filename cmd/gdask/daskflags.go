package main

import "github.com/spf13/pflag"

// addNoDashboardFlag adds Dask's --no-dashboard, and --dashboard, which has no effect.
func addNoDashboardFlag(f *pflag.FlagSet, off *bool, usage string) {
	f.BoolVar(off, "no-dashboard", false, usage)
	f.Bool("dashboard", true, "")
	_ = f.MarkHidden("dashboard") // fails only for unknown flags
}

// disableDashboard implements --no-dashboard by setting --dashboard-address to "none".
func disableDashboard(f *pflag.FlagSet) error {
	if a := f.Lookup("dashboard-address"); a.Changed && a.Value.String() != "none" {
		return usagef("--no-dashboard conflicts with --dashboard-address %q; remove one of them", a.Value)
	}
	return f.Set("dashboard-address", "none")
}

// addIgnoredFlags adds no-op flags that Dask has deprecated, so that old scripts
// keep working.
func addIgnoredFlags(f *pflag.FlagSet) {
	f.Bool("show", true, "")
	f.Bool("no-show", false, "")
	f.String("use-xheaders", "", "")
	for _, name := range []string{"show", "no-show", "use-xheaders"} {
		_ = f.MarkDeprecated(name, "it has no effect and can be removed") // fails only for unknown flags
	}
}

// addJupyterFlag adds Dask's --jupyter, which [rejectJupyter] rejects with a hint, and
// --no-jupyter, which has no effect.
func addJupyterFlag(f *pflag.FlagSet) {
	for _, name := range []string{"jupyter", "no-jupyter"} {
		f.Bool(name, false, "")
		_ = f.MarkHidden(name) // fails only for unknown flags
	}
}

func rejectJupyter(f *pflag.FlagSet) error {
	if on, err := f.GetBool("jupyter"); err != nil || !on {
		return err
	}
	return usagef("--jupyter is not supported: the gdask scheduler does not run Python; remove the flag, run `jupyter server` " +
		"on the scheduler's machine and connect clients from there")
}
