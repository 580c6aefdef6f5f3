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

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/builtin/cluster/ssh"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/fsutil"
)

const (
	launchVersion = 1
	defaultJobs   = 10 // upper limit of adaptive scaling
	idleTimeout   = 10 * time.Minute
)

// launch holds what is needed to start the background cluster, or one of its pool groups, again,
// also after a reboot. It is stored as msgpack, and may contain secrets.
type launch struct {
	Version   int
	Manager   string // --cluster
	Files     []configFile
	Environ   []string
	Directory string // working directory
	Threads   int    // per task, if it changes the workers
	Memory    int64

	// AwaitsChange keeps tasks from starting with a definition that the launching command will replace.
	AwaitsChange bool

	// Set by resolve.
	Values         map[string]string // the user's configuration, by key
	BatchDirectory string
	Remote         bool // some workers run on other machines

	// For a group.
	Group          string
	Class          string   // --worker-class
	Sbatch         []string // --sbatch
	Needs          needs
	JobTime        time.Duration // time limit that suits Needs.TaskTime
	LongestJob     time.Duration // see record.BatchRequest.JobTime
	Sharing        cluster.Sharing
	NeedsDirectory bool
	Plain          bool // the workers depend on neither Environ nor Directory
	Description    string
	ForJobScripts  bool // its batches go to sbatch, so its pools do not start for them

	// For the cluster.
	HasGroups bool                  // false if an earlier release wrote the file
	IsNew     bool                  // it has not started yet
	Choices   []record.BatchRequest // see latestChoice; newest first

	loaded   *settings.Settings // the configuration, if the command has already loaded it
	warnings []error            // about the configuration; set by Session.wanted
}

type configFile struct {
	Path    string // absolute
	Content []byte // used if the file has been removed
}

func readLaunch(dir string) (*launch, error) { return readLaunchFile(filepath.Join(dir, launchFile)) }

func readLaunchFile(path string) (*launch, error) {
	l := new(launch)
	f, _, err := fsutil.OpenPrivate(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	encoded, err := io.ReadAll(f)
	if err != nil {
		return nil, err
	}
	if err := batch.Unmarshal(encoded, l); err != nil {
		return nil, fmt.Errorf("%s is damaged (%w); remove it and submit again", path, err)
	}
	if l.Version > launchVersion {
		return nil, fmt.Errorf("%s was written by a newer release of gdask; upgrade gdask", path)
	}
	return l, nil
}

// save stores the cluster's launch. It outlives the batches, so it omits their environment.
func (l *launch) save(dir string) error {
	if err := l.saveLegacyGroup(); err != nil {
		return err
	}

	l.HasGroups = true
	l.Environ = withPrefixes(l.Environ, configVariables)
	return l.write(filepath.Join(dir, launchFile))
}

func (l *launch) write(path string) error {
	l.Version = launchVersion
	return fsutil.WritePrivate(path, func(w io.Writer) error {
		return msgpack.NewEncoder(w).Encode(l)
	})
}

// readFiles records the current content of the configuration files that still exist.
func (l *launch) readFiles() error {
	l.Files = slices.Clone(l.Files)

	for i, f := range l.Files {
		info, err := os.Stat(f.Path)
		switch {
		case os.IsNotExist(err) && f.Content != nil:
			continue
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
	sources.Directory = l.Directory
	sources.Contents = map[string][]byte{}
	for _, f := range l.Files {
		sources.Files = append(sources.Files, f.Path)
		sources.Contents[f.Path] = f.Content
	}

	sources.Flags = pflag.NewFlagSet("", pflag.ContinueOnError)
	sources.FlagKeys = settings.ClusterFlagKeys()
	for name, value := range map[string]string{"cluster": l.Manager, "worker-class": l.Class} {
		if value != "" {
			sources.Flags.String(name, "", "")
			_ = sources.Flags.Set(name, value) // any string is valid
		}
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
	delete(l.Values, "submit.shell") // it changes no worker
	l.BatchDirectory = cmp.Or(s.Options.Scheduler.BatchDirectory, filepath.Join(dir, "batches"))
	l.Values["cluster.manager"] = cmp.Or(s.Options.Manager, "local")
	l.Remote = s.HasRemoteWorkers()
	return s, nil
}

// differences returns the keys that have another value in other.
func (l *launch) differences(other *launch) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(l.Values)), maps.Keys(other.Values))
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return l.Values[key] == other.Values[key] })
}

// hasRelativePaths reports whether the workers' configuration may depend on the working directory.
func (l *launch) hasRelativePaths() bool {
	for key, value := range l.Values {
		mayBePath := strings.Contains(key, "config") || strings.Contains(key, "secrets") || strings.Contains(key, "dir")
		if mayBePath && l.namesRelativePath(value) {
			return true
		}
	}
	return slices.ContainsFunc(l.Sbatch, l.namesRelativePath)
}

// namesRelativePath reports whether a value, or a word in a list or an option, is a file in the working directory.
func (l *launch) namesRelativePath(value string) bool {
	words := strings.FieldsFunc(value, func(r rune) bool { return strings.ContainsRune(` =,"[]{}`, r) })
	return slices.ContainsFunc(append(words, value), func(word string) bool {
		_, err := os.Stat(filepath.Join(l.Directory, word))
		return err == nil && !filepath.IsAbs(word)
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

		if manager == slurm.AllocationName { // it has a worker for each node
			continue
		}
		if manager == ssh.Name { // each worker uses a whole host
			set(key+"adapt", fmt.Sprint("0:", countHosts(s)), counts...)
			continue
		}

		set(key+"adapt", fmt.Sprint("0:", defaultJobs), counts...)
		if l.Threads > 1 {
			set(key+"threads-per-worker", l.Threads, "cluster.threads-per-worker")
		}
		if l.Memory > 0 {
			set(key+"memory-limit", max(l.Memory, machine.MinMemoryLimit), "cluster.memory-limit")
		}
	}

	if s.HasRemoteWorkers() { // gdask requires a token or certificates at this address
		set("cluster.host", "0.0.0.0", "cluster.interface", "cluster.ip")
	}

	return environ
}

// countHosts returns the number of configured SSH hosts. The manager reports an invalid list.
func countHosts(s *settings.Settings) int {
	hosts, _ := config.List(s.Options.Plugins.Managers[ssh.Name].Config["hosts"])
	return max(len(hosts), 1)
}
