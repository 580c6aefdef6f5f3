package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/skeleton"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/worker"
)

func (a *app) pluginNewCommand() *cobra.Command {
	var m skeleton.Module
	var language string
	cmd := &cobra.Command{
		Use:   "new [KIND] NAME",
		Short: "Create a Go module or Python package for a new plugin",
		Args:  arguments(1, 2, "a plugin name, optionally preceded by its kind"),
		Long: "Create a Go module for a new plugin, containing the program, a test that runs the conformance\n" +
			"suite, and a README. KIND is worker for a worker class (the default), comm for a comm protocol,\n" +
			"cluster for a cluster manager, which starts workers, or admission for a plugin that decides what\n" +
			"the scheduler accepts. The command fails if any of the files already exists.\n\n" +
			"With --language python, create a Python package with a worker class, its tests and a README.",
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := a.load(cmd.Flags(), nil)
			if err != nil {
				return err
			}

			m.Kind = pluginhandshake.KindWorker
			m.Name = args[len(args)-1]

			if len(args) == 2 {
				m.Kind = args[0]
			} else if skeleton.HasKind(m.Name) {
				return usagef("%q is a plugin kind; add a name after it, such as `gdask plugin new %s mine`",
					m.Name, m.Name)
			}

			if err := setLanguage(&m, language); err != nil {
				return err
			}
			return a.newPlugin(s, m)
		},
	}

	f := cmd.Flags()
	f.StringVar(&m.Dir, "dir", "", "output `directory` (default gdask-plugin-KIND-NAME)")
	f.StringVar(&m.Path, "module", "", "module `path` (default gdask-plugin-KIND-NAME)")
	f.StringVar(&m.Replace, "replace", "",
		"build against the gdask checkout in this `directory` (default $GDASKROOT, or the checkout that gdask runs in)")
	f.StringVar(&language, "language", "go", "`language` of the plugin: go, or python for a worker class")
	return cmd
}

// setLanguage applies the --language flag, and rejects flags that the language has no use for.
func setLanguage(m *skeleton.Module, language string) error {
	m.Python = language == "python"

	switch {
	case language == "go":
	case !m.Python:
		return usagef("invalid --language %q: must be go or python", language)
	case m.Kind != pluginhandshake.KindWorker:
		return usagef("--language python creates only worker classes, not %q plugins; omit the flag to create a Go module",
			m.Kind)
	case m.Path != "" || m.Replace != "":
		return usagef("--module and --replace apply only to Go modules; a Python package uses the gdask that is installed beside it")
	case strings.HasSuffix(m.Name, "-"):
		return usagef("invalid plugin name %q: the name of a Python package must end with a letter or digit", m.Name)
	}
	return nil
}

// modulePath matches the paths that Go accepts for a local module.
var modulePath = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._~/-]*[A-Za-z0-9]$`)

// completeModule validates the flags and fills in defaults.
func (a *app) completeModule(s *settings.Settings, m *skeleton.Module) error {
	if !skeleton.HasKind(m.Kind) {
		return usagef("invalid plugin kind %q: must be worker, comm, cluster or admission", m.Kind)
	}
	if !pluginhandshake.ValidName(m.Name) {
		return usagef("invalid plugin name %q: must start with a letter and contain at most 63 lowercase letters, digits and dashes",
			m.Name)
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
		if e.Builtin && e.Name == worker.Wrap { // a plugin takes precedence
			continue
		}
		if e.Builtin && e.Name == m.Name {
			return usagef("plugin name %q is taken by a built-in %s; choose another name", m.Name, known.title(m.Kind))
		}
		if e.Name == m.Name {
			_, _ = fmt.Fprintf(a.err, "gdask: plugin %s already exists: %s\n"+
				"The new one may replace it or conflict with it. To keep both, choose another name.\n", m.Name, e.Path)
		}
	}

	base := pluginhandshake.BinaryPrefix(m.Kind) + m.Name
	if m.Path == "" {
		m.Path = base
	}

	if !modulePath().MatchString(m.Path) || strings.Contains(m.Path, "//") {
		return usagef("invalid --module %q: must be a Go module path, such as example.com/%s", m.Path, base)
	}

	if m.Dir == "" {
		m.Dir = base
	}
	if m.Replace == "" && !m.Python {
		m.Replace = a.findCheckout()
	}

	return nil
}

// findCheckout returns GDASKROOT, or else the gdask checkout that contains the working directory or this executable, or "".
func (a *app) findCheckout() string {
	root := a.getenv("GDASKROOT")
	if skeleton.IsCheckout(root) {
		return root
	}
	if root != "" {
		_, _ = fmt.Fprintf(a.err, "gdask: ignoring GDASKROOT, because %s is not a gdask checkout; "+
			"set it to the directory with gdask's go.mod\n", root)
	}

	workDir, _ := os.Getwd()
	executable, _ := os.Executable()
	for _, dir := range []string{workDir, executable} {
		for ; dir != filepath.Dir(dir) && dir != ""; dir = filepath.Dir(dir) {
			if skeleton.IsCheckout(dir) {
				return dir
			}
		}
	}
	return ""
}

func (a *app) newPlugin(s *settings.Settings, m skeleton.Module) error {
	if err := a.completeModule(s, &m); err != nil {
		return err
	}
	if err := m.Write(); err != nil {
		return err
	}

	_, err := fmt.Fprintf(a.out, "Created %s with a new %s plugin. Next steps:\n\n%s\n",
		m.Dir, m.Kind, skeleton.Indent(m.Commands()))
	return err
}
