// Package clusterconfig starts the cluster that a configuration file describes, as
// `gdask --config FILE run` does:
//
//	client, err := gdask.NewClient(ctx, clusterconfig.File("cluster.yaml"))
//
// The program's main function must start by calling [cluster.Main].
package clusterconfig

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/gdask/gdask/builtin/graph/python"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins/graphplugin"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/security"
)

// releaseTimeout limits the cleanup after a failed start.
const releaseTimeout = 30 * time.Second

// File returns an argument for [gdask.NewClient] that starts the cluster in the configuration file
// at path. The cluster is a [cluster.LocalCluster], which closes with the client.
//
// As for the gdask command, environment variables take precedence over the file, and the file over
// GDASK_CONFIG and the default files. If path is "", only those other sources are read. The
// overrides take the place of flags: they receive the resolved options, and may change any of them.
// To override what the file sets for one pool, change its entry in Pools. They are called again
// for each [cluster.LocalCluster.Reload].
func File(path string, overrides ...func(*cluster.LocalOptions)) gdask.ClusterStarter {
	return file{path: path, overrides: overrides}
}

type file struct {
	path      string
	overrides []func(*cluster.LocalOptions)
}

// StartCluster implements [gdask.ClusterStarter].
func (f file) StartCluster(ctx context.Context) (gdask.ClosableCluster, error) {
	sources := config.FromEnvironment(os.Environ())
	if f.path != "" {
		sources = sources.WithFiles(f.path)
	}

	s, err := settings.Load(sources)
	if err != nil {
		return nil, err
	}

	for {
		c, err := f.start(ctx, s)
		if err == nil {
			return c, nil
		}

		next := s.WithoutDask(err)
		if next == nil || ctx.Err() != nil {
			return nil, s.Explain(err)
		}
		s = next
	}
}

// complete applies the overrides, at the start and for each reload.
func (f file) complete(s *settings.Settings, logFile *settings.LogFile) {
	s.Options.Logger = s.Logger(logFile)
	if f.path != "" {
		s.Options.Plugins.InstallCommand = "gdask --config " + f.path + " plugin install"
	}

	// The file's journal belongs to the standalone cluster, but an override may ask for another.
	s.Options.Scheduler.StateDirectory = ""
	s.Options.Scheduler.JournalName = ""
	s.Options.Scheduler.StartEmpty = false

	s.UnsetInherited()
	for _, override := range f.overrides {
		override(&s.Options)
	}
	if s.Options.Logger == nil {
		s.Options.Logger = s.Logger(logFile)
	}
	s.InheritAdapt()
}

func (f file) start(ctx context.Context, s *settings.Settings) (*cluster.LocalCluster, error) {
	logFile := &settings.LogFile{Path: s.LogFile, Other: os.Stderr}
	f.complete(s, logFile)
	s.Options.Source = s.Source(func(next *settings.Settings) error {
		f.complete(next, logFile)
		return nil
	})

	o, err := s.StartOptions()
	if err := errors.Join(err, s.CheckCertificates(security.Scheduler, security.Worker)); err != nil {
		return nil, err
	}
	logWarnings(s)

	program := python.Program{Python: s.Python}
	reader := graphplugin.New(graphplugin.Settings{
		Script:          program.Script,
		Env:             python.Environment(os.Environ()),
		PackageVersions: program.PackageVersions,
		Logger:          o.Logger.Named("graph"),
	})
	if o.Scheduler.GraphReader == nil {
		o.Scheduler.GraphReader = reader
	}
	release := func(ctx context.Context) error { return errors.Join(reader.Close(ctx), logFile.Close()) }

	c, err := cluster.LocalWithGroups(ctx, o, nil)
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		return nil, errors.Join(err, release(ctx))
	}

	c.OnClose(release)
	return c, nil
}

func logWarnings(s *settings.Settings) {
	logger := s.Options.Logger
	if s.Unused != nil {
		logger.Warn("ignoring values in Dask's configuration", "error", s.Unused)
	}
	for _, advice := range s.Deprecated {
		logger.Warn(advice)
	}
	for _, warning := range slices.Concat(s.PoolNotes(), s.Warnings(settings.WithoutJournal)) {
		logger.Warn(warning.Error())
	}
}
