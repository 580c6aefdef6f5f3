package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

func (a *app) pluginCommand() *cobra.Command {
	sub := func(
		use, short string, minArgs, maxArgs int, what string,
		run func(ctx context.Context, s *settings.Settings, args []string, asJSON bool) error,
	) *cobra.Command {
		cmd := &cobra.Command{Use: use, Short: short, Args: arguments(minArgs, maxArgs, what)}
		asJSON := false
		addJSONFlag(cmd.Flags(), &asJSON)

		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			s, err := a.load(cmd.Flags(), nil)
			if err != nil {
				return err
			}
			return run(cmd.Context(), s, args, asJSON)
		}
		return cmd
	}

	return group("plugin", "Install, list, check and create plugins",
		sub("list", "List built-in and installed plugins of every kind",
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
	o.Logger = a.logger(s).Named("plugins")
	return o
}

// knownPlugins looks up plugins of every kind.
type knownPlugins struct {
	*plugins.WorkerClasses
	managers  *plugins.ClusterManagers
	admission *plugins.AdmissionPlugins
}

func (a *app) knownPlugins(s *settings.Settings) (k knownPlugins, err error) {
	if k.WorkerClasses, err = a.newWorkerClasses(s); err != nil {
		return k, err
	}
	if k.admission, err = plugins.NewAdmissionPlugins(a.pluginSettings(s)); err != nil {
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
		{
			name:     pluginhandshake.KindAdmission,
			title:    "admission plugin",
			list:     k.admission.List,
			resolve:  k.admission.Resolve,
			describe: k.admission.Describe,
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

func withArticle(title string) string {
	if strings.HasPrefix(title, "a") {
		return "an " + title
	}
	return "a " + title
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
	case pluginhandshake.KindAdmission:
		return s.Options.Plugins.Admission[e.Name].ClassSettings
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
			titles = append(titles, withArticle(kind.title))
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
