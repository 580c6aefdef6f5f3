package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// removedPlugin is an entry in the output of `gdask plugin remove --json`.
type removedPlugin struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	Path string `json:"path"` // the removed file, if there was one
}

func (a *app) pluginRemoveCommand() *cobra.Command {
	asJSON := false
	cmd := &cobra.Command{
		Use:   "remove [KIND/]NAME...",
		Short: "Remove plugins and their lock file entries",
		Args:  cobra.MinimumNArgs(1),
		Long:  "Remove plugins from their plugin directory and from plugins.lock. Running processes are not affected.",
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := a.load(cmd.Flags(), nil)
			if err != nil {
				return err
			}

			removed := []removedPlugin{}
			var errs []error
			for _, name := range args {
				p, err := a.removePlugin(cmd.Context(), s, name)
				errs = append(errs, err)
				if err != nil {
					continue
				}
				removed = append(removed, p)

				if !asJSON {
					_, err = textutil.SafeFprintf(a.out, "removed %s%s\n", lockfile.Key(p.Kind, p.Name),
						strings.TrimSuffix(": "+p.Path, ": "))
					errs = append(errs, err)
				}
			}

			if asJSON {
				errs = append(errs, operate.WriteJSON(a.out, removed))
			}
			return errors.Join(errs...)
		},
	}

	addJSONFlag(cmd.Flags(), &asJSON)
	return cmd
}

// removePlugin removes a plugin's first file in the search path and its lock file entry.
func (a *app) removePlugin(ctx context.Context, s *settings.Settings, name string) (p removedPlugin, err error) {
	unlocked := *s
	unlocked.Options.Plugins.LockFile = ""

	known, err := a.knownPlugins(&unlocked)
	if err != nil {
		return p, err
	}

	err = a.updateLockFile(ctx, func(lock *lockfile.File) (func() error, error) {
		if p, err = known.removable(lock, name); err != nil {
			return nil, err
		}

		delete(lock.Plugins, lockfile.Key(p.Kind, p.Name))

		return func() error {
			for _, path := range storedBuilds(known.Directories(), p.Kind, p.Name) {
				if err := os.Remove(path); err != nil {
					return err
				}
				_ = os.Remove(filepath.Dir(path)) // fails if other plugins have builds there
			}

			if p.Path == "" {
				return nil
			}
			return errors.Join(os.Remove(p.Path), catalog.RemoveBuilds(p.Path))
		}, nil
	})
	return p, err
}

// removable finds a plugin in the plugin directories or in the lock file.
func (k knownPlugins) removable(lock *lockfile.File, name string) (p removedPlugin, err error) {
	var found []removedPlugin
	for _, kind := range k.kinds() {
		short, hasKind := strings.CutPrefix(name, kind.name+"/")
		if !hasKind && strings.Contains(name, "/") {
			continue
		}

		p := removedPlugin{Kind: kind.name, Name: short}
		for _, dir := range k.Directories() {
			path := filepath.Join(dir, pluginhandshake.BinaryName(kind.name, short))
			if _, err := os.Lstat(path); err == nil && p.Path == "" {
				p.Path = path
			}
		}

		if _, locked := lock.Plugins[lockfile.Key(p.Kind, p.Name)]; locked || p.Path != "" {
			found = append(found, p)
		}
	}

	switch len(found) {
	case 0:
		e, err := k.find(name)
		switch {
		case err != nil:
			return p, fmt.Errorf("plugin %q is not installed; run `gdask plugin list` to see installed plugins", name)
		case e.Python != nil:
			return p, fmt.Errorf("%s is a Python class; remove its package with pip uninstall", name)
		case e.Builtin:
			return p, fmt.Errorf("%s is built in and cannot be removed", name)
		}
		return p, fmt.Errorf("%s is not in a plugin directory: it is configured by plugins.%s.%s.cmd; remove that key",
			name, e.Kind, e.Name)
	case 1:
		return found[0], nil
	}

	return p, fmt.Errorf("%q is ambiguous: it names several plugins; use %s/%s or %s/%s",
		name, found[0].Kind, name, found[1].Kind, name)
}
