package main

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/worker"
)

// workerCommandFlags holds the `gdask worker` flags that have no configuration key.
type workerCommandFlags struct {
	workers         string // a number or "auto"; -1 is one per core, -2 is one fewer
	hasWorkers      bool   // whether the user set workers
	hasProtocol     bool   // --protocol was passed
	threads         int
	name            string
	file            string
	pidFile         string
	death           string
	nanny, noNanny  bool
	ports           struct{ worker, nanny string }
	listen, contact string
	dashboard       string
	noDashboard     bool
}

// addTo adds the flags to f.
func (o *workerCommandFlags) addTo(f *pflag.FlagSet) {
	addAliases(f, map[string]string{"n-workers": "nworkers", "n-threads": "nthreads"})
	f.StringVar(&o.workers, "nworkers", "1",
		"`number` of workers; auto chooses based on the cores, -1 means one per core, -2 one fewer; "+
			"a worker class can change the default and auto")
	flagvalue.IntVar(f, &o.threads, "nthreads", "", 0,
		"number of tasks each worker runs concurrently (default its share of the cores)")
	f.StringVar(&o.name, "name", "",
		"worker `name`; multiple workers are named name-0, name-1 and so on (default their addresses)")
	f.StringVar(&o.file, "scheduler-file", "",
		"JSON `file` containing the scheduler address; the command waits for it to appear")
	f.StringVar(&o.death, "death-timeout", "",
		"exit with an error if the scheduler is unreachable for this `duration` (default 5m)")
	f.BoolVar(&o.nanny, "nanny", true, "run each worker in a separate process that is restarted if it fails")
	f.BoolVar(&o.noNanny, "no-nanny", false, "run a single worker in this process")

	f.StringVar(&o.ports.worker, "worker-port", "",
		"worker `port`, or a range such as 8000:8100 shared by all workers (default a free port)")
	f.StringVar(&o.ports.nanny, "nanny-port", "", "nanny `port` or port range (default a free port)")
	f.String("protocol", "",
		"`protocol` for worker connections: tcp, tls, ws, wss, unix, inproc or a comm plugin (default the scheduler's)")
	f.String("host", "", "`address` to listen on (default 127.0.0.1 if the scheduler listens there)")
	settings.AddInterfaceFlag(f)
	f.StringVar(&o.listen, "listen-address", "",
		"`address` to listen on, including scheme and port; replaces --host and --worker-port")
	f.StringVar(&o.contact, "contact-address", "", "`address` advertised to peers, if different from --listen-address")

	f.StringVar(&o.dashboard, "dashboard-address", "",
		"Dask-compatible alias for --worker-dashboard-address, taking the same `address`")
	addNoDashboardFlag(f, &o.noDashboard,
		"disable the /health, /ready and /metrics endpoints, even if an address is configured for them")
}

// addAliases adds flag aliases. other maps each alias to the canonical name.
func addAliases(f *pflag.FlagSet, other map[string]string) {
	f.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		name = strings.ReplaceAll(name, "_", "-")
		if n, ok := other[name]; ok {
			name = n
		}
		return pflag.NormalizedName(name)
	})
}

// deathTimeout parses --death-timeout in Dask's format, where a bare number means seconds.
func (o *workerCommandFlags) deathTimeout() (time.Duration, error) {
	if o.death == "" {
		return 0, nil
	}

	d, err := units.ParseDuration(o.death)
	if err != nil || d < 0 {
		return 0, usagef("invalid --death-timeout %q: must be a duration such as 60s, or a number of seconds", o.death)
	}
	return d, nil
}

// findScheduler locates the scheduler from the argument, the scheduler file or the
// environment. It adds the credentials that workers need to the settings.
func (o *workerCommandFlags) findScheduler(
	ctx context.Context, a *app, s *settings.Settings, args []string,
) (*schedulerfile.File, error) {
	if len(args) == 1 && o.file != "" {
		return nil, usagef("ADDRESS and --scheduler-file are mutually exclusive")
	}

	timeout, err := o.deathTimeout()
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, cmp.Or(timeout, s.Options.Worker.DeathTimeout, worker.DefaultDeathTimeout))
	defer cancel()

	f, err := schedulerfile.Locate(ctx, strings.Join(args, ""), o.file, a.getenv)
	if err != nil {
		return nil, err
	}
	if f.Address == "" {
		return nil, usagef("gdask worker requires a scheduler address, such as tcp://127.0.0.1:%d, or --scheduler-file",
			defaultPort)
	}

	s.Options.Worker.Security = s.Options.Security.ForWorkers().WithDefaults(f.Security.ForWorkers())
	if !s.Options.Worker.Security.HasCertificates() {
		return f, s.RejectTemporaryCertificates("gdask worker")
	}

	return f, nil
}

// checkAddresses rejects conflicting address flags for n workers.
func (o *workerCommandFlags) checkAddresses(s *settings.Settings, n int) error {
	switch {
	case o.contact != "" && o.listen == "":
		return usagef("--contact-address %q requires --listen-address", o.contact)
	case o.listen != "" && n > 1:
		return usagef("--listen-address cannot be shared by %d workers; use --host and a --worker-port range", n)
	case o.listen != "" && (o.ports.worker != "" || s.Options.Host != "" || s.Options.Interface != ""):
		return usagef("--listen-address %q already sets the host and port; remove --host, --interface and --worker-port",
			o.listen)
	}

	for flag, address := range map[string]*string{"--listen-address": &o.listen, "--contact-address": &o.contact} {
		if *address == "" {
			continue
		}

		var err error
		*address, err = comm.ReadAddress(*address)
		if err == nil && !strings.HasPrefix(*address, "unix://") {
			_, _, err = comm.SplitHostPort(*address, comm.NoPort)
		}
		if err != nil {
			return usagef("%s: %v", flag, err)
		}
	}

	return nil
}
