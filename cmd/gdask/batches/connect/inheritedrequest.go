package connect

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/process"
)

// maxChoices is the number of directories whose latest --cluster and --config a cluster remembers.
const maxChoices = 32

var errNoLongerRemote = errors.New("the batch ran on other machines, but its configuration no longer says where; " +
	"pass --config or --cluster, such as --cluster local for this machine")

// origin is the earlier request from which a command takes what its flags leave open.
type origin struct {
	record.BatchRequest
	group *launch // nil if there is no earlier request
	isOwn bool    // it belongs to the batch that is retried or resumed
}

// findOrigin returns the request of the batch itself, of a batch that it runs after, or of an earlier
// submit to the cluster that is in use. current is nil if there has never been a cluster.
func (s *Session) findOrigin(ctx context.Context, r *request, saved *launch, current *link) (o origin, err error) {
	isRetry := r.isRetry()
	if current == nil || (!isRetry && s.flags.selectsCluster()) {
		return o, nil
	}

	for _, name := range slices.Compact(append([]string{r.name}, r.batches...)) {
		if name == "" {
			continue
		}

		found, err := current.send.List(ctx, batch.ListRequest{Batches: []string{name}})
		if errors.Is(err, knownerrors.ErrBatchNotFound) && !isRetry {
			continue
		}
		if err != nil {
			return o, err
		}

		r.options = cmp.Or(r.options, &found[0].Options)
		r.hasOwnJobs = r.hasOwnJobs || (isRetry && r.spec == nil && found[0].HasOwnJobs)
		o, err = saved.originOf(found[0].Options.Request)
		o.isOwn = isRetry || name == r.name
		if err != nil && !s.flags.selectsCluster() {
			return o, err
		}
		if o.isOwn || o.Manager != "" || len(o.Files) > 0 {
			return o, nil
		}
	}

	return s.latestChoice(saved), nil
}

func (l *launch) originOf(r record.BatchRequest) (origin, error) {
	group, err := l.readGroup(r.Group)
	if err == nil && r.Directory == "" { // the batch came from a client that sends no request
		r = group.choice()
	}
	return origin{BatchRequest: r, group: group}, err
}

// latestChoice returns the latest --cluster and --config of this project. Of other projects, only a
// bare --cluster applies: it has none of their context, and keeps work off a login node.
func (s *Session) latestChoice(saved *launch) origin {
	here, _ := os.Getwd() // may have been removed
	contains := func(parent, child string) bool {
		isProject := parent != s.flags.program.Getenv("HOME")
		return parent == child || (isProject && strings.HasPrefix(child, parent+string(filepath.Separator)))
	}

	i := slices.IndexFunc(saved.Choices, func(c record.BatchRequest) bool {
		return contains(c.Directory, here) || contains(here, c.Directory)
	})
	if i < 0 {
		i = slices.IndexFunc(saved.Choices, func(c record.BatchRequest) bool { return len(c.Files) == 0 })
	}
	if i < 0 {
		return origin{}
	}

	o, _ := saved.originOf(saved.Choices[i]) // its batches may have been deleted
	return o
}

// choice returns the --cluster and --config of l.
func (l *launch) choice() record.BatchRequest {
	r := record.BatchRequest{Group: l.Group, Manager: l.Manager, Directory: l.Directory}
	for _, f := range l.Files {
		r.Files = append(r.Files, f.Path)
	}
	return r
}

// remember records a choice for later submits, and reports whether l has changed.
func (l *launch) remember(c record.BatchRequest) bool {
	isSame := func(other record.BatchRequest) bool {
		return other.Directory == c.Directory && other.Manager == c.Manager && slices.Equal(other.Files, c.Files)
	}
	if (c.Manager == "" && len(c.Files) == 0) || slices.IndexFunc(l.Choices, isSame) == 0 {
		return false
	}

	others := slices.DeleteFunc(l.Choices, isSame)
	l.Choices = append([]record.BatchRequest{c}, others[:min(len(others), maxChoices-1)]...)
	return true
}

// wanted returns the launch of the pools that r asks for, and completes r's options.
func (s *Session) wanted(ctx context.Context, r *request, from origin) (*launch, error) {
	l, err := s.configuration(r.isRetry(), from)
	if err != nil {
		return nil, err
	}

	request := &r.options.Request
	s.flags.applyTo(request, from)
	l.Class = request.WorkerClass
	l.Sbatch = request.Sbatch
	l.ForJobScripts = r.hasOwnJobs

	// Reuse the command's configuration, because loading it again would take a third of a submit's time.
	hasFlags := l.Manager != "" || l.Class != "" || s.flags.flags.Changed("admission") || s.flags.flags.Changed("plugin-dir")
	if !hasFlags && from.group == nil && len(from.Files) == 0 {
		l.loaded = s.flags.program.Settings()
	}

	loaded, err := s.resolveFor(l, from)
	if err != nil {
		return nil, err
	}
	if err := l.setNeeds(ctx, loaded.Options, r.options); err != nil {
		return nil, loaded.Explain(err)
	}
	l.nameGroup(l.classBuilds(loaded.Options))
	l.warnings = loaded.Warnings()

	request.Manager = l.Manager
	request.Files = l.choice().Files
	request.Directory = l.Directory
	return l, nil
}

// resolveFor resolves l. A batch that ran elsewhere moves to this machine only if it is told to.
func (s *Session) resolveFor(l *launch, from origin) (*settings.Settings, error) {
	loaded, err := l.resolve(s.dir)
	if err != nil || !from.isOwn || from.group == nil || s.flags.manager != "" || l.Remote {
		return loaded, err
	}

	manager := from.group.Values["cluster.manager"]
	isSpecified := loaded.IsSet("cluster.manager") || loaded.IsSet("pools")
	switch {
	case !isSpecified && manager != "local":
		l.Manager = manager
		return l.resolve(s.dir)
	case from.group.Remote && !s.flags.flags.Changed("config"):
		return nil, errNoLongerRemote
	}
	return loaded, nil
}

// configuration returns the sources of a command's configuration. Files are read again, so that a
// retry sees corrections.
func (s *Session) configuration(isRetry bool, from origin) (*launch, error) {
	sources := s.flags.program.Sources()
	l := &launch{Manager: s.flags.manager, Environ: sources.Env}
	l.Directory, _ = os.Getwd() // may have been removed

	paths := sources.Files
	var stored []configFile
	if !s.flags.flags.Changed("config") && (from.isOwn || !s.flags.selectsCluster()) {
		l.Manager = cmp.Or(l.Manager, from.Manager)
		paths = from.Files
		if isRetry || len(paths) > 0 {
			l.Directory = cmp.Or(from.Directory, l.Directory)
		}
		if from.group != nil && len(from.group.Files) == len(paths) {
			stored = from.group.Files
		}
	}

	for i, path := range paths {
		path, err := filepath.Abs(path)
		if err != nil {
			return nil, err
		}

		l.Files = append(l.Files, configFile{Path: path})
		if stored != nil {
			l.Files[i].Content = stored[i].Content
		}
	}

	switch {
	case !isRetry || from.group == nil:
	case from.group.Plain || s.flags.flags.Changed("current-env"):
		kept := withPrefixes(from.group.Environ, slices.Concat(keyVariables, managerVariables))
		l.Environ = process.FullEnvironment(append(kept, l.Environ...), nil)
	default:
		changes := withPrefixes(l.Environ, slices.Concat(keyVariables, []string{"SLURM_JWT=", "SSH_AUTH_SOCK="}))
		l.Environ = process.FullEnvironment(slices.Concat(from.group.Environ, changes), nil)
	}

	if s.flags.flags.Changed("admission") { // as a variable, it is saved with the rest of the configuration
		l.Environ = process.WithOverrides(l.Environ, map[string]string{"GDASK_ADMISSION": strings.Join(s.flags.admission, ",")})
	}
	if s.flags.flags.Changed("plugin-dir") {
		dirs, _ := json.Marshal(s.flags.program.Settings().Options.Plugins.Dirs) // strings always encode
		l.Environ = process.WithOverrides(l.Environ, map[string]string{"GDASK_PLUGINS__DIRS": string(dirs)})
	}

	return l, l.readFiles()
}
