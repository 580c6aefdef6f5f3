package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/builtin/all"
	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/cmd/gdask/settings"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	"github.com/gdask/gdask/sdk/worker"
)

func (a *app) pluginCommand() *cobra.Command {
	sub := func(
		use, short string, minArgs, maxArgs int, what string,
		run func(ctx context.Context, s *settings.Settings, args []string, asJSON bool) error,
	) *cobra.Command {
		cmd := &cobra.Command{Use: use, Short: short, Args: arguments(minArgs, maxArgs, what)}
		asJSON := false
		settings.AddPluginDirFlag(cmd.Flags())
		addJSONFlag(cmd.Flags(), &asJSON)

		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			s, err := a.load(cmd.Flags(), map[string]string{"plugin-dir": "plugins.dirs"})
			if err != nil {
				return err
			}
			return run(cmd.Context(), s, args, asJSON)
		}
		return cmd
	}

	return group("plugin", "Install, list, check and create plugins",
		sub("list", "List built-in and installed worker classes, comm protocols and cluster managers",
			0, 0, "", a.listPlugins),
		sub("inspect [KIND/]NAME", "Print a plugin's metadata", 1, 1, "a plugin name", a.inspectPlugin),
		sub("verify [KIND/]NAME", "Verify a plugin's executable and print its checksum",
			1, 1, "a plugin name", a.verifyPlugin),
		a.pluginInstallCommand(), a.pluginRemoveCommand(), a.pluginNewCommand(), a.pluginTestCommand(),
	)
}

// addJSONFlag adds the --json flag for machine-readable output.
func addJSONFlag(f *pflag.FlagSet, p *bool) {
	f.BoolVar(p, "json", false, "print JSON with stable field names")
}

// newWorkerClasses returns the configured worker classes.
func (a *app) newWorkerClasses(s *settings.Settings) (*plugins.WorkerClasses, error) {
	return cluster.NewHost(a.pluginSettings(s))
}

func (a *app) pluginSettings(s *settings.Settings) plugins.Settings {
	o := s.Options.Plugins
	o.Environ = a.environ
	o.Output = a.err
	o.Logger = a.logger(s).Named("plugins")
	return o
}

// knownPlugins looks up plugins of every kind.
type knownPlugins struct {
	*plugins.WorkerClasses
	managers *plugins.ClusterManagers
}

func (a *app) knownPlugins(s *settings.Settings) (k knownPlugins, err error) {
	if k.WorkerClasses, err = a.newWorkerClasses(s); err != nil {
		return k, err
	}
	k.managers, err = cluster.NewClusterManagers(a.pluginSettings(s))
	return k, err
}

// pluginKind describes a supported plugin kind.
type pluginKind struct {
	name, title string
	list        func() []catalog.Entry
	resolve     func(name string) (catalog.Entry, error)
	describe    func(ctx context.Context, e catalog.Entry) (*pluginv1.DescribeResponse, error)
}

func (k knownPlugins) kinds() []pluginKind {
	return []pluginKind{
		{
			name:     pluginhandshake.KindWorker,
			title:    "worker class",
			list:     k.List,
			resolve:  func(name string) (catalog.Entry, error) { return k.Resolve(cluster.WorkerClass(name)) },
			describe: k.Describe,
		},
		{
			name:     pluginhandshake.KindComm,
			title:    "comm protocol",
			list:     k.CommPlugins().List,
			resolve:  k.CommPlugins().Resolve,
			describe: k.CommPlugins().Describe,
		},
		{
			name:     pluginhandshake.KindCluster,
			title:    "cluster manager",
			list:     k.managers.List,
			resolve:  k.managers.Resolve,
			describe: k.managers.Describe,
		},
	}
}

// title returns the human-readable name of a plugin kind.
func (k knownPlugins) title(kind string) string {
	for _, known := range k.kinds() {
		if known.name == kind {
			return known.title
		}
	}
	return kind
}

// listedPlugin is an entry in the output of `gdask plugin list --json`.
type listedPlugin struct {
	Kind         string   `json:"kind"`
	Name         string   `json:"name"`
	Builtin      bool     `json:"builtin"`
	Path         string   `json:"path"`               // empty if builtin or missing
	Version      string   `json:"version"`            // empty if the plugin fails to start
	Problem      string   `json:"problem"`            // why the plugin is unusable, if it is
	Locked       string   `json:"locked"`             // match with plugins.lock: yes, no (not locked), differs or missing
	Runtimes     []string `json:"runtimes,omitempty"` // the task runtimes of a worker class
	Class        string   `json:"class,omitempty"`    // import path, if the plugin is a Python class
	capabilities []string `json:"-"`                  // for example "encrypted"
}

func (a *app) listPlugins(ctx context.Context, s *settings.Settings, _ []string, asJSON bool) error {
	lock, err := lockfile.Read(s.Options.Plugins.LockFile)
	if err != nil {
		return err
	}

	a.warnSecrets(s.Options.Plugins.LockFile)
	known, err := a.knownPlugins(s)
	if err != nil {
		return err
	}

	var entries []catalog.Entry
	for _, kind := range known.kinds() {
		entries = append(entries, kind.list()...)
	}

	missing := a.missingPlugins(lock, entries)
	list := make([]listedPlugin, 0, len(entries)+len(missing))
	for _, e := range append(entries, known.UnknownKinds()...) {
		list = append(list, listedPlugin{
			Kind:    e.Kind,
			Name:    e.Name,
			Builtin: e.Builtin,
			Path:    e.Path,
			Problem: e.Problem,
			Locked:  compareWithLock(lock, e),
		})
	}

	var pythonClasses []catalog.Entry
	var wg sync.WaitGroup
	wg.Go(func() { pythonClasses, err = known.ListPythonClasses(ctx) })
	known.describeAll(ctx, list)
	wg.Wait()

	if err != nil {
		_, _ = fmt.Fprintf(a.err, "gdask: cannot list the worker classes of Python packages: %v\n", err)
	}

	// Python classes go after the other worker classes, which the built-in protocols always follow.
	workersEnd := slices.IndexFunc(list, func(p listedPlugin) bool { return p.Kind != pluginhandshake.KindWorker })
	list = slices.Insert(list, workersEnd, listedPythonClasses(pythonClasses)...)
	for _, e := range missing {
		list = append(list, listedPlugin{Kind: e.Kind, Name: e.Name, Problem: e.Problem, Locked: lockMissing})
	}

	if asJSON {
		return operate.WriteJSON(a.out, list)
	}

	_, err = io.WriteString(a.out, operate.Table(pluginTable(list, len(lock.Plugins) > 0)))
	return err
}

// listedPythonClasses converts the worker classes of Python packages, sorted by name.
func listedPythonClasses(entries []catalog.Entry) (list []listedPlugin) {
	for _, e := range entries {
		p := listedPlugin{
			Kind:    e.Kind,
			Name:    e.Name,
			Class:   e.Python.Target,
			Version: e.Python.Version,
			Problem: e.Problem,
			Locked:  lockUnlisted,
		}
		if e.Problem == "" {
			p.Runtimes = plugins.DescribePythonClass(e).Runtimes
		}
		list = append(list, p)
	}

	slices.SortStableFunc(list, func(a, b listedPlugin) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// describeAll queries the versions of all plugins concurrently.
func (k knownPlugins) describeAll(ctx context.Context, list []listedPlugin) {
	var wg sync.WaitGroup
	for i := range list {
		p := &list[i]
		if p.Builtin && p.Kind == pluginhandshake.KindWorker {
			d, _ := k.DescribeClass(ctx, p.Name) // fails only if a file conflicts with it, which is listed too
			p.Runtimes = d.Runtimes
		}

		if !p.Builtin && p.Problem == "" {
			wg.Go(func() {
				d, err := k.describe(ctx, catalog.Entry{Kind: p.Kind, Name: p.Name, Path: p.Path})
				if err != nil {
					p.Problem = singleLine(err)
					return
				}

				p.Version = d.Version
				p.Runtimes = d.Runtimes
				isInternal := func(c string) bool { return c == worker.CapabilityPythonNanny }
				p.capabilities = slices.DeleteFunc(d.Capabilities, isInternal)
			})
		}
	}

	wg.Wait()
}

// pluginTable formats list as table rows. The LOCKED column is omitted if there is no lock file.
func pluginTable(list []listedPlugin, hasLock bool) [][]string {
	rows := [][]string{{"KIND", "NAME", "LOCATION", "VERSION", "STATE"}}
	if hasLock {
		rows[0] = []string{"KIND", "NAME", "LOCATION", "VERSION", "LOCKED", "STATE"}
	}

	for _, p := range list {
		location := cmp.Or(p.Path, p.Class, "-")
		version := cmp.Or(p.Version, "-")
		locked := p.Locked
		if p.Builtin {
			location = "builtin"
			locked = "-"
		}
		if len(p.capabilities) > 0 {
			version += " (" + strings.Join(p.capabilities, ", ") + ")"
		}

		row := []string{p.Kind, p.Name, location, version}
		if hasLock {
			row = append(row, locked)
		}
		row = append(row, cmp.Or(p.Problem, "ok"))
		rows = append(rows, row)
	}

	return rows
}

// singleLine formats a plugin's startup error as a single line, without the plugin's name.
func singleLine(err error) string {
	text := err.Error()
	if failed, ok := errors.AsType[*process.StartError](err); ok {
		text = failed.Err.Error() + process.QuoteLines(failed.Stderr)
	}
	return strings.NewReplacer(":\n  ", ": ", "\n  ", " | ").Replace(text)
}

// describe starts a plugin the same way a cluster does and returns its description.
func (k knownPlugins) describe(ctx context.Context, e catalog.Entry) (d sdk.Description, err error) {
	for _, kind := range k.kinds() {
		if kind.name != e.Kind {
			continue
		}

		resp, err := kind.describe(ctx, e)
		if err != nil {
			return d, err
		}

		d = sdk.Description{
			Kind:         resp.Kind,
			Name:         resp.Name,
			Version:      resp.Version,
			SDKVersion:   resp.SdkVersion,
			Services:     resp.Services,
			Capabilities: resp.Capabilities,
			Runtimes:     resp.Runtimes,
		}

		if json.Valid([]byte(resp.ConfigSchema)) {
			d.ConfigSchema = json.RawMessage(resp.ConfigSchema)
		}
	}

	return d, nil
}

// settingsOf returns the settings of a plugin.
func settingsOf(s *settings.Settings, e catalog.Entry) plugins.ClassSettings {
	switch e.Kind {
	case pluginhandshake.KindComm:
		return s.Options.Plugins.Protocols[e.Name].ClassSettings
	case pluginhandshake.KindCluster:
		return s.Options.Plugins.Managers[e.Name].ClassSettings
	}
	return s.Options.Plugins.Classes[e.Name]
}

// find looks up a plugin by name. The name may be prefixed with a kind, as in comm/quic,
// which is required if plugins of several kinds share the name. If only builtins match,
// the worker class takes precedence.
func (k knownPlugins) find(name string) (catalog.Entry, error) {
	var found []catalog.Entry
	var titles, choices []string
	var problem error

	listsName := func(kind pluginKind) bool {
		return slices.ContainsFunc(kind.list(), func(e catalog.Entry) bool { return e.Name == name })
	}
	isListed := slices.ContainsFunc(k.kinds(), listsName)

	for _, kind := range k.kinds() {
		if short, ok := strings.CutPrefix(name, kind.name+"/"); ok {
			return kind.resolve(short)
		}
	}

	for _, kind := range k.kinds() {
		if isListed && !listsName(kind) { // resolving an unknown worker class would start Python
			continue
		}

		e, err := kind.resolve(name)
		switch {
		case err == nil:
			found = append(found, e)
			titles = append(titles, "a "+kind.title)
			choices = append(choices, kind.name+"/"+name)
		case errors.Is(err, catalog.ErrNotFound):
		default: // the plugin exists but is unusable
			problem = cmp.Or(problem, err)
		}
	}

	isPlugin := func(e catalog.Entry) bool { return !e.Builtin }
	switch {
	case len(found) > 1 && slices.ContainsFunc(found, isPlugin):
		return found[0], fmt.Errorf("%q is ambiguous: it names %s; use %s",
			name, strings.Join(titles, " and "), strings.Join(choices, " or "))
	case len(found) > 0:
		return found[0], nil
	case problem != nil:
		return catalog.Entry{}, problem
	}

	var names []string
	for _, kind := range k.kinds() {
		for _, e := range kind.list() {
			names = append(names, e.Name)
		}
	}

	hint := textutil.DidYouMean(name, names)
	if hint == "" {
		hint = "; run `gdask plugin list` to see available plugins, " +
			"or use --plugin-dir to add a directory to search for gdask-plugin-KIND-" + name
	}
	return catalog.Entry{}, fmt.Errorf("plugin %q not found%s", name, hint)
}

// findPlugin looks up name among all known plugins.
func (a *app) findPlugin(s *settings.Settings, name string) (k knownPlugins, e catalog.Entry, err error) {
	k, err = a.knownPlugins(s)
	if err != nil {
		return k, e, err
	}

	e, err = k.find(name)
	return k, e, err
}

// inspectedPlugin is the output of `gdask plugin inspect --json`.
type inspectedPlugin struct {
	Path    string `json:"path"` // empty if builtin
	Builtin bool   `json:"builtin"`
	Class   string `json:"class,omitempty"` // import path, if the plugin is a Python class
	sdk.Description
}

func (a *app) inspectPlugin(ctx context.Context, s *settings.Settings, args []string, asJSON bool) error {
	known, e, err := a.findPlugin(s, args[0])
	if err != nil {
		return err
	}

	if e.Python != nil {
		d := plugins.DescribePythonClass(e)
		return a.printInspected(asJSON, inspectedPlugin{Class: e.Python.Target, Description: sdk.Description{
			Kind:         d.Kind,
			Name:         d.Name,
			Version:      d.Version,
			Services:     []string{},
			Runtimes:     d.Runtimes,
			ConfigSchema: d.ConfigSchema,
		}})
	}

	if e.Builtin && asJSON {
		return operate.WriteJSON(a.out, inspectedPlugin{
			Builtin:     true,
			Description: sdk.Description{Kind: e.Kind, Name: e.Name, ConfigSchema: managerSchema(e)},
		})
	}

	if e.Builtin {
		_, err = fmt.Fprintf(a.out, "%s is a built-in %s in gdask %s\n%s",
			e.Name, known.title(e.Kind), versionText(), describeManagerConfig(e))
		return err
	}

	d, err := known.describe(ctx, e)
	if err != nil {
		return err
	}
	return a.printInspected(asJSON, inspectedPlugin{Path: e.Path, Description: d})
}

// printInspected prints the location and description of a plugin that is not built in.
func (a *app) printInspected(asJSON bool, p inspectedPlugin) error {
	if asJSON {
		return operate.WriteJSON(a.out, p)
	}

	b, err := json.MarshalIndent(p.Description, "", "  ")
	if err != nil {
		return err
	}

	_, err = fmt.Fprintf(a.out, "%s\n%s\n", textutil.EscapeLine(cmp.Or(p.Path, p.Class)), b)
	return err
}

// describeManagerConfig describes the configuration of a builtin cluster manager. It
// returns "" for other plugins and for managers without configuration.
func describeManagerConfig(e catalog.Entry) string {
	var schema bytes.Buffer
	if json.Indent(&schema, managerSchema(e), "", "  ") != nil { // no schema
		return ""
	}
	return fmt.Sprintf("Configure it under plugins.cluster.%s.config:\n%s\n", e.Name, &schema)
}

// managerSchema returns the JSON schema of a builtin cluster manager's configuration, or
// nil for any other plugin.
func managerSchema(e catalog.Entry) json.RawMessage {
	for _, m := range all.Managers() {
		if e.Builtin && e.Kind == m.Kind() && e.Name == m.Name() {
			return m.Describe().ConfigSchema
		}
	}
	return nil
}

// verifiedPlugin is the output of `gdask plugin verify --json`.
type verifiedPlugin struct {
	Kind     string `json:"kind"`
	Name     string `json:"name"`
	Builtin  bool   `json:"builtin"`
	Path     string `json:"path"`
	Checksum string `json:"checksum"`
	Locked   string `json:"locked"` // same values as listedPlugin.Locked
}

func (a *app) verifyPlugin(_ context.Context, s *settings.Settings, args []string, asJSON bool) error {
	lock, err := lockfile.Read(s.Options.Plugins.LockFile)
	if err != nil {
		return err
	}

	_, e, err := a.findPlugin(s, args[0])
	if err != nil {
		return err
	}
	if e.Python != nil {
		return fmt.Errorf("%s is a Python class, which has no executable to verify; pin its package with pip instead",
			e.Name)
	}

	p := verifiedPlugin{Kind: e.Kind, Name: e.Name, Builtin: e.Builtin, Path: e.Path, Locked: compareWithLock(lock, e)}
	if e.Builtin && !asJSON {
		_, err = fmt.Fprintf(a.out, "%s is built in and has no file to verify\n", e.Name)
		return err
	}

	if !e.Builtin {
		if p.Checksum, err = process.Checksum(e.Path); err != nil {
			return err
		}
	}

	want := settingsOf(s, e).Checksum
	switch {
	case want != "" && !strings.EqualFold(want, p.Checksum):
		return fmt.Errorf("checksum mismatch for %s: got %s, the configuration expects %s; replace the file or update "+
			"plugins.%s.%s.checksum", e.Path, p.Checksum, want, e.Kind, e.Name)
	case want == "" && p.Locked == lockDiffers:
		return errors.New(s.Options.Plugins.Mismatch(e.Path))
	case asJSON:
		return operate.WriteJSON(a.out, p)
	}

	_, err = textutil.SafeFprintf(a.out, "# %s\nplugins:\n  %s:\n    %s:\n      checksum: %s\n",
		e.Path, e.Kind, e.Name, p.Checksum)
	return err
}
