package connect

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/gpus"
	"github.com/gdask/gdask/sdk/helper/process"
)

// Batches with equal requests share a group of pools. Its launch is kept next to the batches for as
// long as one of them names the group. Only the holder of commandLock may change these files.
const groupDirectory = "requests"

// Prefixes of configuration keys and of environment entries.
var (
	// schedulerKeys apply to the whole cluster. All other keys apply to one group.
	schedulerKeys = []string{
		"admission", "allow-unauthenticated", "cluster.contact-address", "cluster.dashboard-", "cluster.diagnostics-port",
		"cluster.name", "cluster.scheduler-port", "distributed.admin.", "distributed.comm.", "distributed.dashboard.",
		"distributed.diagnostics.", "distributed.scheduler.", "log-", "plugins.admission.", "plugins.comm.",
		"plugins.graph.", "programs.", "protocol", "scheduler.", "security", "token", "websocket-headers",
	}

	// hostKeys apply to a group if its workers run elsewhere, and otherwise to the cluster.
	hostKeys = []string{"cluster.host", "cluster.interface", "cluster.ip"}

	keyVariables     = []string{"GDASK_", "DASK_"}
	configVariables  = append([]string{"HOME=", "USERPROFILE=", "XDG_CONFIG_HOME=", "OTEL_"}, keyVariables...)
	managerVariables = []string{"SBATCH_", "SLURM_CONF", "SLURM_CLUSTERS=", "SLURM_JWT=", "KUBECONFIG="}
	pluginVariables  = []string{"PATH=", "LD_", "PYTHON", "VIRTUAL_ENV=", "CONDA_PREFIX=", "GDASK_PLUGIN_PATH="}
	sessionVariables = []string{"KRB5CCNAME=", "PBS_", "LSB_", "SGE_", "JOB_ID="}
	shellVariables   = []string{"_=", "OLDPWD=", "PWD=", "SHLVL="}
)

func hasAnyPrefix(text string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}

func withPrefixes(list, prefixes []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(text string) bool { return !hasAnyPrefix(text, prefixes) })
}

func withoutPrefixes(list, prefixes []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(text string) bool { return hasAnyPrefix(text, prefixes) })
}

// isSessionVariable reports whether an entry is valid only in one login session or Slurm job.
func isSessionVariable(entry string) bool {
	name, _, _ := strings.Cut(entry, "=")
	isLocal := process.IsLocalVariable(name) || hasAnyPrefix(entry, sessionVariables)
	return isLocal && !hasAnyPrefix(entry, managerVariables)
}

// nameGroup sets l.Group and l.Sharing from everything that makes a difference to the workers. Commands bring their
// own environment, so the fewer variables count, the more batches can share workers. builds is the result of classBuilds.
func (l *launch) nameGroup(builds []string) {
	values := maps.Clone(l.Values)
	maps.DeleteFunc(values, func(key, _ string) bool {
		isIrrelevant := !l.Remote && (hasAnyPrefix(key, hostKeys) || key == "temporary-directory")
		return isIrrelevant || hasAnyPrefix(key, schedulerKeys)
	})

	text := fmt.Sprintf("%q", values)
	hasPrologue := l.Remote && strings.Contains(text, "prologue")
	hasPlugin := strings.Contains(text, "worker-class") || strings.Contains(text, "preload")
	if len(l.Sbatch) > 0 { // they count as configuration, and requests without them keep their names
		text += fmt.Sprintf("%q", l.Sbatch)
	}
	if l.ForJobScripts { // nothing has checked the jobs of its workers
		text += "job scripts"
	}

	var variables []string
	for _, entry := range withoutPrefixes(l.Environ, shellVariables) {
		name, _, _ := strings.Cut(entry, "=")
		matters := hasPrologue ||
			(l.Remote && hasAnyPrefix(entry, managerVariables)) ||
			(hasPlugin && hasAnyPrefix(entry, pluginVariables)) ||
			(hasPlugin && !l.Remote && hasAnyPrefix(entry, gpus.Variables)) ||
			(len(name) > 2 && strings.Contains(text, name)) // a secret, or a variable to pass through
		if matters && !isSessionVariable(entry) {
			variables = append(variables, entry)
		}
	}
	slices.Sort(variables)

	directory := ""
	l.NeedsDirectory = hasPrologue || hasPlugin || l.hasRelativePaths()
	if l.NeedsDirectory {
		directory = l.Directory
	}

	l.Plain = !l.Remote && directory == "" && len(variables) == 0 && len(l.Needs.Devices) == 0
	digest := func(parts ...any) string { return state.GroupName(sha256.Sum256(fmt.Appendf(nil, "%#v", parts))) }
	l.Group = digest(text+strings.Join(builds, ","), variables, directory, l.Threads, l.Memory, l.Needs)
	if l.Needs.Jobs > 0 { // -j has a separate maximum
		return
	}

	// Jobs for another queue may wait for days, so they do not share the maximum.
	queue := withPrefixes(variables, []string{"SBATCH_PARTITION=", "SLURM_CONF", "SLURM_CLUSTERS=", "KUBECONFIG="})
	l.Sharing = cluster.Sharing{Family: digest(text, queue, l.Needs.Partition, l.Needs.GPUs > 0), Tenant: l.Group}
	if strings.Contains(text, "adapt") || strings.Contains(text, "n-workers") { // a project keeps to its own limit
		l.Sharing.Tenant = digest(variables, directory, l.Needs.Account)
	}
}

func (l *launch) groupPath(group string) string {
	return filepath.Join(l.BatchDirectory, groupDirectory, cmp.Or(group, "default"))
}

// saveGroup stores l for its batches.
func (l *launch) saveGroup() error {
	stored := *l
	if l.Plain { // every project shares this group, so it would keep a deleted batch's secrets
		stored.Environ = withPrefixes(l.Environ, configVariables)
	}
	return stored.write(l.groupPath(l.Group))
}

// saveLegacyGroup keeps the launch of a release without groups as the group "", which its batches name.
func (l *launch) saveLegacyGroup() error {
	if l.HasGroups || l.BatchDirectory == "" {
		return nil
	}

	l.Remote = !cluster.StartsHere(l.Values["cluster.manager"])
	l.NeedsDirectory = true

	everywhere := l.choice()
	everywhere.Directory = ""
	l.remember(everywhere)
	return l.saveGroup()
}

// readGroup returns the launch of a group in the cluster that l started.
func (l *launch) readGroup(name string) (*launch, error) {
	if state.GroupOf(name) != name {
		return nil, fmt.Errorf("invalid pool group %q", name)
	}

	group, err := readLaunchFile(l.groupPath(name))
	if errors.Is(err, fs.ErrNotExist) && name == l.Group {
		group = new(*l)
		group.Environ = append(withoutPrefixes(os.Environ(), keyVariables), l.Environ...)
		return group, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the batch's request: %w; run `gdask retry` with --cluster or --config", err)
	}
	return group, nil
}

// groups returns the configuration with which the cluster that l started finds its groups.
func (l *launch) groups(dir string) *cluster.Groups {
	load := func(name string) (cluster.Group, error) {
		group, err := l.readGroup(name)
		if err != nil {
			return cluster.Group{}, err
		}

		o, s, err := group.clusterOptions(dir)
		return cluster.Group{Options: o, Sharing: group.Sharing, Explain: s.Explain}, err
	}
	return &cluster.Groups{Load: load, Default: l.Group, StartDefault: l.IsNew && !l.ForJobScripts}
}

// removeUnusedGroups deletes the stored requests, and with them the secrets, that are not keys of used.
func (l *launch) removeUnusedGroups(used map[string]bool) error {
	dir := filepath.Join(l.BatchDirectory, groupDirectory)
	entries, _ := os.ReadDir(dir) // may not exist

	var errs []error
	for _, e := range entries {
		if _, isUsed := used[state.GroupOf(e.Name())]; !isUsed {
			errs = append(errs, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return errors.Join(errs...)
}

// removeDeletedGroups deletes the requests whose last batch has just been deleted.
func (s *Session) removeDeletedGroups(ctx context.Context, l *link) error {
	unlock, err := s.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()

	saved, err := readLaunch(s.dir)
	if err != nil {
		return err
	}

	if l.stored {
		// This drops the environment that earlier releases kept in the file.
		if !saved.HasGroups {
			if err := saved.save(s.dir); err != nil {
				return err
			}
		}

		if l, err = openStored(ctx, saved); err != nil { // the link has the state from before the deletion
			return err
		}
		defer l.close()
	}

	all, err := l.send.List(ctx, batch.ListRequest{})
	if err != nil {
		return err
	}

	used := map[string]bool{}
	for i := range all {
		used[all[i].Options.Request.Group] = true
	}
	return saved.removeUnusedGroups(used)
}
