package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/gdask/gdask/builtin/graph/python"
	"github.com/gdask/gdask/cmd/gdask/service"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins/graphplugin"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// defaultPort is the default scheduler port, the same as Dask's.
const defaultPort = 8786

func (a *app) schedulerCommand() *cobra.Command {
	var file, pidFile string
	var noDashboard bool
	cmd := &cobra.Command{
		Use:     "scheduler",
		Version: versionText(),
		Short:   "Run a scheduler for Go and Python workers and clients",
		Long: "Run a scheduler for Go and Python workers and clients. The scheduler and dashboard addresses are\n" +
			"printed at startup.\n\n" +
			"The scheduler keeps a journal in its state directory. After Ctrl-C, SIGTERM, SIGHUP or a crash, workers\n" +
			"and programs wait, and a new scheduler at the same address, with the same protocol version, continues their tasks.\n" +
			"Use `gdask stop` to shut down the scheduler together with its workers, or --start-empty to start\n" +
			"without the saved state.",
		Args: arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := rejectJupyter(cmd.Flags()); err != nil {
				return err
			}

			if noDashboard {
				if err := disableDashboard(cmd.Flags()); err != nil {
					return err
				}
			}

			exitsWithParent := os.Getenv(process.LifelineEnv) != ""
			if !exitsWithParent {
				cluster.MarkStandalone()
			}

			a.complete = func(s *settings.Settings) error {
				if exitsWithParent {
					s.Options.Scheduler.DisableJournal = true
				}
				if s.Options.SchedulerPort == 0 && !cmd.Flags().Changed("port") {
					s.Options.SchedulerPort = defaultPort
				}
				return nil
			}

			s, err := a.load(cmd.Flags(), settings.SchedulerFlagKeys())
			if err != nil {
				return err
			}

			s, err = a.check(s, func(s *settings.Settings) error {
				sendErr := s.Options.RejectSend("gdask scheduler starts no workers")
				return errors.Join(s.CheckCertificates(security.Scheduler), s.CheckJournal(false), sendErr)
			})
			if err != nil {
				return err
			}

			if !exitsWithParent { // a Python program applies these keys, and shows the warnings
				a.warn(s, settings.WithoutPools)
			}

			ctx, stop, err := service.CancelOnParentExit(cmd.Context())
			if err != nil {
				return err
			}
			defer stop()

			return service.WithPidFile(pidFile, func() error {
				return a.start(ctx, s, func(s *settings.Settings, started func()) error {
					return a.runScheduler(ctx, s, file, started)
				})
			})
		},
	}

	f := cmd.Flags()
	settings.AddListenFlags(f)
	settings.AddStateFlags(f, "gdask in the user's state directory")
	settings.AddSchedulerFlags(f, strconv.Itoa(defaultPort)+", 0 for a free port")
	addNoDashboardFlag(f, &noDashboard, "disable the dashboard; same as --dashboard-address=none")
	addIgnoredFlags(f)
	addJupyterFlag(f)
	f.StringSlice("preload", nil,
		"`name` of an executable or Python module to run at scheduler startup and shutdown; may be repeated")
	f.StringSlice("preload-argv", nil, "`argument` to pass to preloads; may be repeated")
	settings.AddTLSFlags(f)
	settings.AddLogFlags(f)
	f.StringVar(&file, "scheduler-file", "", "write the address for workers and clients to this JSON `file`")
	service.AddPidFlag(f, &pidFile)
	showKeys(f, settings.SchedulerFlagKeys())
	return cmd
}

// runScheduler runs a scheduler until ctx is done or a client shuts it down.
func (a *app) runScheduler(ctx context.Context, cfg *settings.Settings, file string, started func()) error {
	o, err := cfg.StartOptions()
	if err != nil {
		return err
	}

	if file != "" {
		o.Scheduler.JournalOwner.SchedulerFile, _ = filepath.Abs(file) // writing the file reports an error
	}

	log := a.logger(cfg)
	if cfg.HasTemporaryCertificates() {
		if err := persistCertificates(&o, log); err != nil {
			return err
		}
	}

	reader := a.graphReader(cfg, log)
	o.Scheduler.GraphReader = reader
	o.Logger = log
	o.Plugins = a.pluginSettings(cfg)
	o.Source = cfg.Source(a.completeOptions)

	startCtx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	var serveErr error
	err = cluster.RunScheduler(startCtx, o, func(s *scheduler.Scheduler, transports *comm.Set) (suspend bool) {
		started()
		serveErr = a.serveScheduler(ctx, s, transports, o.Security.WithEnvironment(os.Getenv), file)
		return !errors.Is(context.Cause(ctx), process.ErrParentEnded) // otherwise, there will be no next scheduler
	})
	return errors.Join(serveErr, err, closeWithTimeout(ctx, reader.Close))
}

// serveScheduler announces a scheduler, and waits until ctx is done or the scheduler stops.
func (a *app) serveScheduler(
	ctx context.Context, s *scheduler.Scheduler, transports *comm.Set, credentials security.Options, file string,
) (err error) {
	if file != "" {
		writeCtx, cancel := context.WithTimeout(ctx, startTimeout)
		defer cancel()

		if err := writeSchedulerFile(writeCtx, s, file, credentials); err != nil {
			return err
		}
		// The file is removed first, while the next scheduler is still waiting for this one to stop.
		defer func() { err = errors.Join(err, removeSchedulerFile(file, s.ID())) }()
	}

	_, _ = fmt.Fprintf(a.out, "Scheduler at: %s\n", s.Address())
	if scheduler.NeedsToken(transports, credentials, s.Address()) || transports.IsReadable(s.Address()) {
		_, _ = fmt.Fprintf(a.out, "Run programs on this cluster %s",
			connectInstructions(transports, s.Address(), credentials, "", a.printsToTerminal()))
	}

	if link, advice := a.printableLink(s.DashboardLink()); link != "" {
		_, _ = fmt.Fprintf(a.out, "Dashboard at: %s\n%s", link, advice)
	}

	defer service.FreeMemoryWhenIdle(ctx)()
	defer service.LimitHeapGrowth(ctx)()

	select {
	case <-ctx.Done():
	case <-s.Done():
	}

	return nil
}

// removeSchedulerFile leaves the file alone if a later scheduler has written it.
func removeSchedulerFile(file, id string) error {
	text, err := os.ReadFile(file)
	if err != nil || !bytes.Contains(text, []byte(id)) {
		return err
	}
	return os.Remove(file)
}

// writeSchedulerFile writes the scheduler file, including the token. It creates the token
// if necessary.
func writeSchedulerFile(ctx context.Context, s *scheduler.Scheduler, file string, o security.Options) error {
	b, err := s.Identity(ctx)
	if err != nil {
		return err
	}

	if !o.HasCertificates() && !o.AllowUnauthenticated {
		if o.Token, err = o.ReadOrCreateToken(); err != nil {
			return err
		}
	}
	return schedulerfile.Write(file, b, o)
}

// graphReader returns the reader for graphs sent by Python clients. It starts Python when
// the first graph arrives.
func (a *app) graphReader(s *settings.Settings, l hclog.Logger) *graphplugin.Reader {
	program := python.Program{Python: s.Python}
	script, versions := program.Script, program.PackageVersions
	if a.program != nil {
		reader := programReader{run: a.program, selected: cmp.Or(s.Python, a.getenv(interpreter.PythonEnv))}
		script, versions = reader.script, reader.packageVersions
	}

	return graphplugin.New(graphplugin.Settings{
		Script:          script,
		Env:             python.Environment(os.Environ()),
		PackageVersions: versions,
		Logger:          l.Named("graph"),
	})
}
