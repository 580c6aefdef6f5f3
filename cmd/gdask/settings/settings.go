// Package settings turns what users of the gdask command write into the options of a cluster: keys
// in files, variables and flags. What the options mean is decided in core/cluster.
package settings

import (
	"cmp"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

// peerTimeout is the default of distributed.comm.timeouts.tcp, as in Dask. In programs that
// do not read configuration it is a minute.
const peerTimeout = 30 * time.Second

// Settings are what configuration files, variables and flags say.
type Settings struct {
	// Options are those of a cluster, as the user has written them. `gdask scheduler` uses what
	// concerns the scheduler, and `gdask worker` what concerns workers.
	Options cluster.LocalOptions
	// Security is for connections to any cluster. That of Options is for one that this command
	// starts.
	Security security.Options
	// LogLevel is the least level of messages, and LogFile where they go; "" is standard error.
	LogLevel, LogFile string
	LogFormat         string // text or json
	// LockFile is where the lock file of plugins is, or would be. That of Options is "" when there is none.
	LockFile string
	// Python is the executable that reads graphs; "" searches for it.
	Python string
	// Deprecated has a sentence for each deprecated key with what to use instead.
	Deprecated []string
	// Unused has the mistakes in Dask's own files and variables, which are ignored.
	Unused error

	keyTree *config.Keys
	loaded  *config.Loaded // where the values came from
	sources config.Sources

	// Values of keys from which complete makes options.
	defaultProtocol              string
	requireEncryption            *bool
	temporaryCertificates        bool
	temporaryDirectory           string
	hostIsIP                     bool // Options.Host comes from the deprecated key cluster.ip
	taskStreamLengths            [2]int
	classes, protocols, managers map[string]*classSettings // plugins by name, of the kinds worker, comm and cluster
	adapt                        adaptSettings
	adaptiveDefaults             scaling.Adaptive
	pools                        map[string]*poolSettings // by name
}

// newSettings has the defaults of each part.
func newSettings() *Settings {
	s := &Settings{
		Options: cluster.LocalOptions{
			MemoryLimit: "auto", Scheduler: scheduler.DefaultOptions(), Worker: worker.DefaultOptions(),
			Plugins: plugins.Settings{Nanny: plugins.NannySettings{PreSpawn: plugins.DefaultPreSpawn()}},
		},
		LogLevel: "warn", LogFormat: "text", defaultProtocol: comm.DefaultScheme,
		classes: map[string]*classSettings{}, protocols: map[string]*classSettings{}, managers: map[string]*classSettings{},
		adaptiveDefaults: scaling.Adaptive{Interval: time.Second, TargetDuration: 5 * time.Second, WaitCount: 3}, pools: map[string]*poolSettings{},
	}
	s.taskStreamLengths = [2]int{1000, s.Options.Scheduler.TaskStreamLength}
	s.Options.Scheduler.Wire.WriteTimeout, s.Options.Worker.Tuning.PeerTimeout = peerTimeout, peerTimeout
	return s
}

// Load reads the configuration and the flags of a command. With an error there are settings all the
// same, if only some of them are wrong.
func Load(sources config.Sources) (*Settings, error) {
	if err := makeAbsolute(sources.Flags, "plugin-dir"); err != nil {
		return nil, err
	}
	var unused []error
	for { // without values of Dask's configuration that do not fit the others
		s, err := load(sources)
		keys := len(sources.WithoutOfDask)
		for _, e := range config.Split(err) {
			if found := notIn(sources.WithoutOfDask, s.loaded.DaskKeysIn(e, s.keyOf)); len(found) > 0 {
				unused, sources.WithoutOfDask = append(unused, e), append(sources.WithoutOfDask, found...)
			}
		}
		if len(sources.WithoutOfDask) == keys {
			s.Unused, s.sources = errors.Join(append(unused, s.loaded.Unused())...), sources
			return s, err
		}
	}
}

func load(sources config.Sources) (s *Settings, err error) {
	s = newSettings()
	s.keyTree = s.keys()
	s.loaded, err = config.Load(s.keyTree, sources)
	return s, s.Explain(errors.Join(err, s.setLockFile(sources), s.complete()))
}

// setLockFile sets the path of the lock file: beside the configuration file that the user has named last, or in the directory of his others.
func (s *Settings) setLockFile(sources config.Sources) error {
	path := ""
	if n := len(sources.Files); n > 0 {
		path = filepath.Join(filepath.Dir(sources.Files[n-1]), lockfile.Name)
	} else if sources.UserDir != "" {
		path = filepath.Join(sources.UserDir, lockfile.Name)
	}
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

// complete sets the options that depend on several keys, or on values of another form.
func (s *Settings) complete() error {
	if err := s.replaceDeprecated(); err != nil {
		return err
	}
	o := &s.Options
	if o.Scheduler.ClientGrace == 0 {
		o.Scheduler.ClientGrace = -1 // the option's 0 is its default
	}
	o.Scheduler.TaskStreamLength = max(s.taskStreamLengths[0], s.taskStreamLengths[1])
	o.Worker.LocalDirectory = cmp.Or(o.Worker.LocalDirectory, s.temporaryDirectory)
	return errors.Join(s.setSecurity(), s.checkAddresses(), s.setClasses(), s.setPools(), s.checkLogFile(), s.checkLifetime())
}

// replaceDeprecated moves the values of deprecated keys to those that took their place.
func (s *Settings) replaceDeprecated() error {
	o := &s.Options
	if o.DiagnosticsPort != 0 && !s.loaded.Given("cluster.dashboard-address") { //nolint:staticcheck // as its key
		o.Scheduler.DashboardAddress = "" // the default contradicts nobody
	}
	err := o.ReplaceDeprecated(func(option field.Name, advice error) {
		if !s.loaded.GivenByFlag(s.keyOf(option)) { // pflag warns of flags
			s.Deprecated = append(s.Deprecated, field.Text(advice, s.keyOf))
		}
	})
	s.hostIsIP = err == nil && s.loaded.Given("cluster.ip")
	return err
}

// checkLogFile finds a path at which there can be no file.
func (s *Settings) checkLogFile() error {
	if s.LogFile == "" {
		return nil
	}
	if info, err := os.Stat(s.LogFile); err == nil && info.IsDir() {
		return field.Errorf("%s is %q, which is a directory; name a file", field.Name("log-file"), s.LogFile)
	}
	if _, err := os.Stat(filepath.Dir(s.LogFile)); err != nil {
		return field.Errorf("%s is %q, whose directory does not exist; make it, or name another file", field.Name("log-file"), s.LogFile)
	}
	return nil
}

// checkLifetime finds lifetimes that could be over at the start.
func (s *Settings) checkLifetime() error {
	if l := s.Options.Plugins.Lifetime; l.Stagger > l.Duration {
		return field.Errorf("%s is %v, above %s, which is %v; lower it, or raise the other one",
			field.Name("distributed.worker.lifetime.stagger"), l.Stagger, field.Name("distributed.worker.lifetime.duration"), l.Duration)
	}
	return nil
}

// checkAddresses finds keys that make no address together, and a dashboard that could only get
// another port than the user has asked for.
func (s *Settings) checkAddresses() error {
	o, err := s.withProtocol().SchedulerOptions()
	if err != nil {
		return err
	}
	scheme, listen := comm.Split(o.Listen[0], "")
	port, dashboard := portOf(listen), portOf(o.DashboardAddress)
	if port != dashboard || port == "" || port == "0" || scheme != "tcp" && scheme != "tls" {
		return nil
	}
	return field.Errorf("%s has the port %s, as the scheduler does; give it another one, or set %s to ws, which can share a port",
		field.Name("cluster.dashboard-address"), port, field.Name("protocol"))
}

// portOf returns the port of host:port, "" when there is none.
func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // the keys of addresses report errors
	return port
}

// withProtocol returns the options with the protocol that is meant when the key protocol is "".
func (s *Settings) withProtocol() cluster.LocalOptions {
	o := s.Options
	if o.Protocol != "" || strings.Contains(o.Host, "://") {
		return o
	}
	o.Protocol = cmp.Or(s.defaultProtocol, comm.DefaultScheme)
	if o.Protocol == comm.DefaultScheme && (o.Security.RequireEncryption || s.temporaryCertificates) {
		o.Protocol = "tls"
	}
	return o
}

// ClusterOptions returns the options of a scheduler and its workers to which other programs
// connect. They have new certificates if the key security asks for some.
func (s *Settings) ClusterOptions() (cluster.LocalOptions, error) {
	o := s.withProtocol()
	if o.Protocol == "inproc" || strings.HasPrefix(o.Host, "inproc:") {
		return o, field.Errorf("%s is inproc, which connects parts of one process, so no program could reach the cluster; use another one, such as tcp or unix",
			field.Name("Scheduler.Listen"))
	}
	if !s.temporaryCertificates {
		return o, nil
	}
	t, err := security.Temporary()
	o.Security.CAFile, o.Security.Client, o.Security.Scheduler, o.Security.Worker = t.CAFile, t.Client, t.Scheduler, t.Worker
	return o, err
}

// makeAbsolute makes the paths of a flag absolute, since their configuration key accepts no
// others.
func makeAbsolute(flags *pflag.FlagSet, name string) error {
	if flags == nil {
		return nil
	}
	f := flags.Lookup(name)
	if f == nil || !f.Changed {
		return nil
	}
	list, ok := f.Value.(pflag.SliceValue)
	if !ok {
		return nil
	}
	paths := list.GetSlice()
	for i, p := range paths {
		var err error
		if paths[i], err = filepath.Abs(p); err != nil {
			return err
		}
	}
	return list.Replace(paths)
}
