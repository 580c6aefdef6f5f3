// Package settings converts gdask's configuration files, environment variables and flags
// into cluster options, which core/cluster interprets. Every launcher resolves its
// configuration here: the gdask command, Python's cluster classes through that command,
// and Go programs through package clusterconfig.
package settings

import (
	"cmp"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

// peerTimeout is the default for distributed.comm.timeouts.tcp, the same as in Dask.
// Programs that do not read configuration use one minute.
const peerTimeout = 30 * time.Second

// Settings holds the values from configuration files, environment variables and flags.
type Settings struct {
	// Options holds the cluster options as the user specified them. `gdask scheduler` and
	// `gdask worker` each use the part that applies to them.
	Options cluster.LocalOptions

	// Security is used to connect to any cluster. Options.Security is for a cluster
	// started by this command.
	Security security.Options

	// LogLevel is the minimum log level. LogFile is the log destination, or "" for stderr.
	LogLevel, LogFile string
	LogFormat         string // text or json

	// LockFile is the path of the plugin lock file, whether or not it exists.
	// Options.Plugins.LockFile is set only if it exists.
	LockFile string

	// Python is the executable that reads graphs. If empty, it is looked up.
	Python string

	// Shell is the shell for gdask submit --shell, or "" for Bash.
	Shell string

	// Deprecated holds a warning for each deprecated key in use, naming its replacement.
	Deprecated []string

	// Unused holds the errors in Dask's own files and environment variables, whose values
	// were ignored.
	Unused error

	// MayAddPools is set by the launcher of a cluster with [cluster.Groups], whose later pools may be on other machines.
	MayAddPools bool

	keyTree *config.Keys
	loaded  *config.Loaded // the source of each value
	sources config.Sources

	// referenced holds the values from secrets and other files, by the key that refers to them.
	referenced map[string]map[string]any
	namedFiles []string // the paths of those files

	// Raw key values from which complete derives options.
	defaultProtocol              string
	requireEncryption            *bool
	temporaryCertificates        bool
	temporaryDirectory           string
	hostIsIP                     bool // Options.Host was set by the deprecated cluster.ip key
	taskStreamLengths            [2]int
	classes, protocols, managers map[string]*classSettings     // worker, comm and cluster plugins by name
	admission                    map[string]*admissionSettings // by name
	selected                     classSettings                 // worker-config and worker-secrets
	adapt                        adaptSettings
	adaptiveDefaults             scaling.Adaptive
	pools                        map[string]*poolSettings // by name
}

// newSettings returns the default settings.
func newSettings() *Settings {
	s := &Settings{
		Options: cluster.LocalOptions{
			MemoryLimit: "auto",
			Scheduler:   scheduler.DefaultOptions(),
			Worker:      worker.DefaultOptions(),
			Plugins:     plugins.Settings{Nanny: plugins.NannySettings{PreSpawn: plugins.DefaultPreSpawn()}},
		},
		referenced:       map[string]map[string]any{},
		LogLevel:         "warn",
		LogFormat:        "text",
		defaultProtocol:  comm.DefaultScheme,
		classes:          map[string]*classSettings{},
		protocols:        map[string]*classSettings{},
		managers:         map[string]*classSettings{},
		admission:        map[string]*admissionSettings{},
		adaptiveDefaults: scaling.Adaptive{Interval: time.Second, TargetDuration: 5 * time.Second, WaitCount: 3},
		pools:            map[string]*poolSettings{},
	}

	s.taskStreamLengths = [2]int{1000, s.Options.Scheduler.TaskStreamLength}
	s.Options.Scheduler.Wire.WriteTimeout = peerTimeout
	s.Options.Worker.Tuning.PeerTimeout = peerTimeout
	return s
}

// Load reads the configuration and a command's flags. If only some values are invalid, it
// returns both the settings and an error.
func Load(sources config.Sources) (*Settings, error) {
	var unused []error
	for { // retry without the Dask values that conflict with others
		s, err := load(sources)
		droppedBefore := len(sources.IgnoredDaskKeys)

		for _, e := range config.Split(err) {
			if found := excludeKeys(sources.IgnoredDaskKeys, s.loaded.DaskKeysIn(e, s.keyOf)); len(found) > 0 {
				unused = append(unused, e)
				sources.IgnoredDaskKeys = append(sources.IgnoredDaskKeys, found...)
			}
		}

		if len(sources.IgnoredDaskKeys) == droppedBefore {
			s.Unused = errors.Join(append(unused, s.loaded.Unused())...)
			return s, err
		}
	}
}

func load(sources config.Sources) (s *Settings, err error) {
	s = newSettings()
	s.sources = sources
	s.keyTree = s.keys()
	s.loaded, err = config.Load(s.keyTree, sources)

	// Continue after errors, so that the user sees all of them in one run.
	lockErr := s.setLockFile(sources)
	completeErr := s.complete()
	s.setModuleDirs(sources)
	return s, s.Explain(errors.Join(err, lockErr, completeErr))
}

// setModuleDirs lets a file name the Python classes next to it. Later files take precedence.
func (s *Settings) setModuleDirs(sources config.Sources) {
	classes := plugins.SplitClasses(s.Options.WorkerClass)
	for _, p := range s.Options.Pools {
		classes = append(classes, plugins.SplitClasses(p.WorkerClass)...)
	}
	if !slices.ContainsFunc(classes, catalog.IsDotted) {
		return
	}

	for _, file := range slices.Backward(sources.OwnFiles()) {
		if dir, err := filepath.Abs(filepath.Dir(file)); err == nil {
			s.Options.Plugins.ModuleDirs = append(s.Options.Plugins.ModuleDirs, dir)
		}
	}
}

// setLockFile sets the lock file path: next to the last configuration file that the user
// specified, or else in the user's configuration directory.
func (s *Settings) setLockFile(sources config.Sources) error {
	path := sources.Beside(lockfile.Name)
	if path == "" {
		return nil
	}

	var err error
	if s.LockFile, err = filepath.Abs(path); err != nil {
		return err
	}

	if _, err := os.Stat(s.LockFile); err == nil {
		s.Options.Plugins.LockFile = s.LockFile
	}
	return nil
}

// complete sets the options that depend on several keys or need conversion.
func (s *Settings) complete() error {
	if err := s.replaceDeprecated(); err != nil {
		return err
	}

	o := &s.Options
	if o.Scheduler.ClientGrace == 0 {
		o.Scheduler.ClientGrace = -1 // zero would select the option's default
	}

	if s.loaded.IsSet("distributed.comm.timeouts.tcp") && !s.loaded.IsSet("scheduler.worker-grace") {
		o.Scheduler.WorkerGrace = o.Scheduler.Wire.WriteTimeout
	}
	o.Scheduler.WorkerGrace = cmp.Or(o.Scheduler.WorkerGrace, -1)

	o.Scheduler.TaskStreamLength = max(s.taskStreamLengths[0], s.taskStreamLengths[1])
	o.Worker.LocalDirectory = cmp.Or(o.Worker.LocalDirectory, s.temporaryDirectory)

	return errors.Join(
		s.setSecurity(),
		s.checkAddresses(),
		s.setClasses(),
		s.setPools(),
		s.checkLogFile(),
		s.checkLifetime(),
	)
}

// replaceDeprecated moves the values of deprecated keys to their replacements.
func (s *Settings) replaceDeprecated() error {
	o := &s.Options
	if o.DiagnosticsPort != 0 && !s.loaded.IsSet("cluster.dashboard-address") { //nolint:staticcheck // backs a deprecated key
		o.Scheduler.DashboardAddress = "" // the default is not a conflict
	}

	// Nor is a flag, which takes precedence. Python's classes always pass these two.
	if s.loaded.IsSetByFlag("cluster.dashboard-address") && !s.loaded.IsSetByFlag("cluster.diagnostics-port") {
		o.DiagnosticsPort = 0 //nolint:staticcheck // backs a deprecated key
	}
	if s.loaded.IsSetByFlag("cluster.host") && !s.loaded.IsSetByFlag("cluster.ip") {
		o.IP = "" //nolint:staticcheck // backs a deprecated key
	}

	err := o.ReplaceDeprecated(func(option field.Name, advice error) {
		if !s.loaded.IsSetByFlag(s.keyOf(option)) { // pflag already warns about flags
			s.Deprecated = append(s.Deprecated, field.Text(advice, s.keyOf))
		}
	})
	s.hostIsIP = err == nil && s.loaded.IsSet("cluster.ip")
	return err
}

// checkLogFile rejects a path at which no file can be created.
func (s *Settings) checkLogFile() error {
	if s.LogFile == "" {
		return nil
	}
	if info, err := os.Stat(s.LogFile); err == nil && info.IsDir() {
		return field.Errorf("%s is %q, which is a directory; specify a file", field.Name("log-file"), s.LogFile)
	}
	if _, err := os.Stat(filepath.Dir(s.LogFile)); err != nil {
		return field.Errorf("%s is %q, but its directory does not exist; create it or choose another file",
			field.Name("log-file"), s.LogFile)
	}
	return nil
}

// checkLifetime rejects a stagger that could make a lifetime expire at startup.
func (s *Settings) checkLifetime() error {
	if l := s.Options.Plugins.Lifetime; l.Stagger > l.Duration {
		return field.Errorf("%s (%v) must not exceed %s (%v)",
			field.Name("distributed.worker.lifetime.stagger"), l.Stagger,
			field.Name("distributed.worker.lifetime.duration"), l.Duration)
	}
	return nil
}

// checkAddresses rejects keys that do not combine into a valid address, and a dashboard
// port that conflicts with the scheduler's.
func (s *Settings) checkAddresses() error {
	o, err := s.withProtocol().SchedulerOptions()
	if err != nil {
		return err
	}

	scheme, listen := comm.Split(o.Listen[0], "")
	port, dashboard := portOf(listen), portOf(o.DashboardAddress)
	if port != dashboard || port == "" || port == "0" || (scheme != "tcp" && scheme != "tls") {
		return nil
	}

	return field.Errorf("%s uses port %s, the same as the scheduler; choose another port, or set %s to ws, which can share a port",
		field.Name("cluster.dashboard-address"), port, field.Name("protocol"))
}

// portOf returns the port of host:port, or "" if there is none.
func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // the address keys report errors
	return port
}

// withProtocol returns the options with the default protocol filled in, unless that is left to a cluster that may have
// remote workers.
func (s *Settings) withProtocol() cluster.LocalOptions {
	o := s.Options
	if o.Protocol != "" || strings.Contains(o.Host, "://") {
		return o
	}

	o.Protocol = cmp.Or(s.defaultProtocol, comm.DefaultScheme)
	if o.Protocol == comm.DefaultScheme && (o.Security.RequireEncryption || s.temporaryCertificates) {
		o.Protocol = "tls"
	}

	// Keys with their default values choose nothing, since files often repeat them.
	if o.Protocol == comm.DefaultScheme && !o.Security.HasCertificates() && (s.MayAddPools || s.HasRemoteWorkers()) {
		o.Protocol = ""
	}
	return o
}

// ClusterOptions returns the options for a scheduler and workers that other programs
// connect to. It generates certificates if the security key is set.
func (s *Settings) ClusterOptions() (cluster.LocalOptions, error) {
	o := s.withProtocol()
	if o.Protocol == "inproc" || strings.HasPrefix(o.Host, "inproc:") {
		return o, field.Errorf("%s is inproc, which only works within one process, so no program could reach the cluster; use "+
			"another protocol, such as tcp or unix",
			field.Name("Scheduler.Listen"))
	}

	if !s.temporaryCertificates {
		return o, nil
	}

	certs, err := security.Temporary()
	o.Security.CAFile = certs.CAFile
	o.Security.Client = certs.Client
	o.Security.Scheduler = certs.Scheduler
	o.Security.Worker = certs.Worker
	return o, err
}

// StartOptions returns the options for a cluster that is about to start. They include a
// token if other machines can connect without certificates.
func (s *Settings) StartOptions() (o cluster.LocalOptions, err error) {
	if o, err = s.ClusterOptions(); err != nil {
		return o, err
	}

	scheduler, err := o.SchedulerOptions()
	if err != nil {
		return o, err
	}

	needsToken := func(address string) bool {
		scheme, _ := comm.Split(address, "")
		return !comm.IsLoopback(address) && scheme != "tls" && scheme != "wss"
	}
	if slices.ContainsFunc(scheduler.Listen, needsToken) && !o.Security.AllowUnauthenticated {
		o.Security.Token, err = o.Security.ReadOrCreateToken()
	}
	return o, err
}
