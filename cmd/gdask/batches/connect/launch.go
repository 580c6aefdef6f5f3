package connect

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/gdask/gdask/builtin/cluster/ssh"
	"github.com/gdask/gdask/cmd/gdask/settings"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/sdk/helper/fsutil"
)

const (
	launchVersion = 1
	defaultJobs   = 10 // upper limit of adaptive scaling
	idleTimeout   = 10 * time.Minute
)

// launch holds what is needed to start the background cluster again, also after a reboot.
// It is stored as msgpack, and may contain secrets.
type launch struct {
	Version   int
	Manager   string // --cluster
	Files     []configFile
	Environ   []string
	Directory string // working directory; "" if the configuration does not depend on one
	Threads   int    // the most that a task has needed
	Memory    int64

	// Set by resolve.
	Values         map[string]string // the user's configuration, by key
	BatchDirectory string

	loaded *settings.Settings // the configuration, if the command has already loaded it
}

type configFile struct {
	Path    string // absolute
	Content []byte // used if the file has been removed
}

func readLaunch(dir string) (*launch, error) {
	path := filepath.Join(dir, launchFile)
	l := new(launch)
	f, _, err := fsutil.OpenPrivate(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	if err := msgpack.NewDecoder(f).Decode(l); err != nil {
		return nil, fmt.Errorf("%s is damaged (%w); remove it and submit again", path, err)
	}
	if l.Version > launchVersion {
		return nil, fmt.Errorf("%s was written by a newer release of gdask; upgrade gdask", path)
	}
	return l, nil
}

func (l *launch) save(dir string) error {
	l.Version = launchVersion
	return fsutil.WritePrivate(filepath.Join(dir, launchFile), func(w io.Writer) error {
		return msgpack.NewEncoder(w).Encode(l)
	})
}

// readFiles records the current content of the configuration files, and replaces the ones
// that no longer exist with copies in dir.
func (l *launch) readFiles(dir string) error {
	l.Files = slices.Clone(l.Files)

	for i, f := range l.Files {
		info, err := os.Stat(f.Path)
		switch {
		case os.IsNotExist(err) && f.Content != nil:
			l.Files[i].Path = filepath.Join(dir, "config", strconv.Itoa(i)+"-"+filepath.Base(f.Path))
			err = fsutil.WritePrivate(l.Files[i].Path, fsutil.Content(f.Content))
		case err == nil && !info.Mode().IsRegular():
			err = fmt.Errorf("the background cluster cannot read its configuration from %s; use a regular file", f.Path)
		case err == nil:
			l.Files[i].Content, err = os.ReadFile(f.Path)
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// load loads the configuration as the cluster does, with additional environment variables.
func (l *launch) load(defaults []string) (*settings.Settings, error) {
	sources := config.FromEnvironment(slices.Concat(l.Environ, defaults))
	sources.Files = nil // l.Files includes $GDASK_CONFIG
	for _, f := range l.Files {
		sources.Files = append(sources.Files, f.Path)
	}

	if l.Manager != "" {
		sources.Flags = pflag.NewFlagSet("", pflag.ContinueOnError)
		sources.FlagKeys = settings.ClusterFlagKeys()
		sources.Flags.String("cluster", "", "")
		_ = sources.Flags.Set("cluster", l.Manager) // any string is valid
	}
	return settings.Load(sources)
}

// resolve loads the user's configuration and sets the fields that depend on it.
func (l *launch) resolve(dir string) (s *settings.Settings, err error) {
	s = l.loaded
	if s == nil {
		if s, err = l.load(nil); err != nil {
			return nil, err
		}
	}

	l.Values = s.ExplicitValues()
	l.BatchDirectory = cmp.Or(s.Options.Scheduler.BatchDirectory, filepath.Join(dir, "batches"))
	l.Values["cluster.manager"] = cmp.Or(s.Options.Manager, "local")
	return s, nil
}

// specifiesManager reports whether the configuration says where workers run.
func (l *launch) specifiesManager() bool {
	s, err := l.load(nil)
	return err == nil && (s.IsSet("cluster.manager") || s.IsSet("pools"))
}

// differences returns the keys that have another value in other.
func (l *launch) differences(other *launch) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(l.Values)), maps.Keys(other.Values))
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return l.Values[key] == other.Values[key] })
}

// usesDirectory reports whether the configuration may depend on the working directory.
func (l *launch) usesDirectory() bool {
	return len(l.Files) > 0 || slices.ContainsFunc(slices.Collect(maps.Values(l.Values)), func(value string) bool {
		_, err := os.Stat(value)
		return err == nil && !filepath.IsAbs(value)
	})
}

// defaults returns environment variables for the keys that the user has not set in s.
func (l *launch) defaults(s *settings.Settings, dir string) (environ []string) {
	set := func(key string, value any, unless ...string) {
		if !slices.ContainsFunc(append(unless, key), s.IsSet) {
			name := "GDASK_" + strings.ToUpper(strings.ReplaceAll(key, ".", "__"))
			environ = append(environ, fmt.Sprint(name, "=", value))
		}
	}

	set("cluster.name", backgroundName)
	set("cluster.dashboard-address", "127.0.0.1:0", "cluster.diagnostics-port") // leaves port 8787 to other clusters
	set("distributed.scheduler.idle-timeout", idleTimeout.Seconds())
	set("scheduler.state-directory", strconv.Quote(filepath.Join(dir, "state")))
	set("scheduler.batch-directory", strconv.Quote(l.BatchDirectory))

	pools := s.Options.Pools
	if len(pools) == 0 {
		pools = []cluster.PoolOptions{{}}
	}

	remote := false
	for _, p := range pools {
		key := "cluster."
		manager := cmp.Or(p.Manager, s.Options.Manager)
		if p.Name != "" {
			key = "pools." + p.Name + "."
		}

		counts := []string{key + "n-workers", key + "adapt", "cluster.n-workers", "cluster.adapt"}
		if cluster.StartsHere(manager) {
			set(key+"n-workers", 1, append(counts, key+"threads-per-worker", "cluster.threads-per-worker")...)
			continue
		}

		remote = true
		if manager == ssh.Name { // each worker uses a whole host
			set(key+"adapt", fmt.Sprint("0:", countHosts(s)), counts...)
			continue
		}

		set(key+"adapt", fmt.Sprint("0:", defaultJobs), counts...)
		if l.Threads > 1 {
			set(key+"threads-per-worker", l.Threads, "cluster.threads-per-worker")
		}
		if l.Memory > 0 {
			set(key+"memory-limit", l.Memory, "cluster.memory-limit")
		}
	}

	if remote { // gdask requires a token or certificates at this address
		set("cluster.host", "0.0.0.0", "cluster.interface", "cluster.ip")
	}

	return environ
}

// countHosts returns the number of configured SSH hosts. The manager reports an invalid list.
func countHosts(s *settings.Settings) int {
	hosts, _ := config.List(s.Options.Plugins.Managers[ssh.Name].Config["hosts"])
	return max(len(hosts), 1)
}
