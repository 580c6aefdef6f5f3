package main

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/settings"
	"github.com/gdask/gdask/cmd/gdask/skeleton"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

func (a *app) pluginNewCommand() *cobra.Command {
	var m skeleton.Module
	cmd := &cobra.Command{
		Use: "new [KIND] NAME", Short: "Write a Go module with a plugin of your own", Args: arguments(1, 2, "the plugin's name, after its kind"),
		Long: "Write the Go module of a plugin: the program, a test that runs the conformance suite, and\n" +
			"a README. KIND is worker for a worker class, which is the default, comm for a protocol of\n" +
			"connections, or cluster for a cluster manager, which starts workers. Fails when one of the files\n" +
			"exists.",
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := a.load(cmd.Flags(), nil)
			if err != nil {
				return err
			}
			m.Kind, m.Name = pluginhandshake.KindWorker, args[len(args)-1]
			if len(args) == 2 {
				m.Kind = args[0]
			} else if skeleton.HasKind(m.Name) {
				return usagef("%q is a kind of plugin; write the plugin's name after it, such as `gdask plugin new %s mine`", m.Name, m.Name)
			}
			return a.newPlugin(s, m)
		},
	}
	f := cmd.Flags()
	f.StringVar(&m.Dir, "dir", "", "`directory` to write to (default gdask-plugin-KIND-NAME)")
	f.StringVar(&m.Path, "module", "", "`path` of the module (default gdask-plugin-KIND-NAME)")
	f.StringVar(&m.Replace, "replace", "", "build against the checkout of gdask in this `directory`")
	return cmd
}

// modulePath matches the paths that Go accepts for a local module.
var modulePath = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._~/-]*[A-Za-z0-9]$`)

// completeModule validates the flags and fills in defaults.
func (a *app) completeModule(s *settings.Settings, m *skeleton.Module) error {
	if !skeleton.HasKind(m.Kind) {
		return usagef("%q is not a kind of plugin that can be created; write worker, comm or cluster before the name", m.Kind)
	}
	if !pluginhandshake.ValidName(m.Name) {
		return usagef("the plugin cannot be called %q; use up to 63 lower-case letters, digits and dashes, and begin with a letter", m.Name)
	}
	known, err := a.knownPlugins(s)
	if err != nil {
		return err
	}
	var entries []catalog.Entry
	for _, kind := range known.kinds() {
		if kind.name == m.Kind {
			entries = kind.list()
		}
	}
	for _, e := range entries {
		if e.Builtin && e.Name == m.Name {
			return usagef("the plugin cannot be called %q, since a builtin %s has that name; choose another", m.Name, known.title(m.Kind))
		}
		if e.Name == m.Name {
			_, _ = fmt.Fprintf(a.err, "gdask: there is a plugin %s already: %s\nRemove it before you install the new one, or choose another name.\n", m.Name, e.Path)
		}
	}
	base := pluginhandshake.BinaryPrefix(m.Kind) + m.Name
	if m.Path == "" {
		m.Path = base
	}
	if !modulePath.MatchString(m.Path) || strings.Contains(m.Path, "//") {
		return usagef("--module is %q; give the path of a Go module, such as example.com/%s", m.Path, base)
	}
	if m.Dir == "" {
		m.Dir = base
	}
	return nil
}

func (a *app) newPlugin(s *settings.Settings, m skeleton.Module) error {
	if err := a.completeModule(s, &m); err != nil {
		return err
	}
	if err := m.Write(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(a.out, "%s is a new %s plugin. Next:\n\n%s\n", m.Dir, m.Kind, skeleton.Indent(m.Commands()))
	return err
}
