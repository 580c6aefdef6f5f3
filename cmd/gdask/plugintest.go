package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/cmd/gdask/skeleton"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/conformance/suite"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/worker"
)

// registerFunctions registers the conformance suite's functions so that this
// executable can be the program whose tasks workers run. It must be called before cluster.Main.
func registerFunctions() {
	for name, fn := range suite.Functions() {
		gdask.Func[any](name, fn)
	}
}

// pythonClassCases matches the cases that depend on the code of a Python class. The rest
// would test gdask's own worker, and each of them would start Python.
const pythonClassCases = "^worker/(tasks|error|cancel|dependency|large|python)$|^class/"

func (a *app) pluginTestCommand() *cobra.Command {
	var pattern string
	cmd := &cobra.Command{
		Use:   "test NAME|PATH",
		Short: "Run the conformance suite on a plugin",
		Args:  arguments(1, 1, "a plugin name or the path to an executable"),
		Long: "Start a plugin written in any language and check everything gdask relies on: the executable,\n" +
			"handshake, configuration, startup and shutdown, followed by tasks and data, connections, jobs or decisions.\n" +
			"Prints one line per case, and for each failure the violated rule and how to fix it. Stops early\n" +
			"if the remaining cases would fail for the same reason. Exits with code 1 if any case fails.\n\n" +
			"A worker class runs real Go tasks, and Python tasks if it supports them and an interpreter with\n" +
			"Dask is found; GDASK_PYTHON selects one. The summary lists the cases that were not checked.\n" +
			"A class that can be a layer is also tested as one, on an engine in this process.\n" +
			"For a worker class written in Python, only the cases with tasks run by default.\n\n" +
			"The plugin receives its settings, including its own config section, from the configuration file:\n\n" +
			"  gdask --config FILE plugin test NAME\n\n" +
			"KIND/NAME, such as comm/quic or admission/quota, selects a plugin by kind. Any other argument\n" +
			"containing a slash is treated as a path.",
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := a.load(cmd.Flags(), nil)
			if err != nil {
				return err
			}

			only, err := regexp.Compile(pattern)
			if err != nil {
				return usagef("--run %q: %w", pattern, err)
			}

			p, secrets, err := a.findProgram(cmd.Context(), s, args[0])
			if err != nil {
				return err
			}

			title := p.Path
			if p.Class == interpreter.ClassPlugin {
				title = args[0] + " (Python class)"
				if pattern == "" {
					only = regexp.MustCompile(pythonClassCases)
				}
			}

			if p.TaskProgram, err = os.Executable(); err != nil {
				return err
			}

			// The command is an interpreter, unless Override makes it a plugin.
			if python := s.Options.Plugins.Classes[worker.Python]; python.Command != "" && !python.Override {
				p.Env = append(p.Env, interpreter.PythonEnv+"="+python.Command)
			}

			return a.runSuite(cmd.Context(), title, only, suite.Names(p.Kind), func(r *testReport) {
				r.secrets = secrets
				suite.Plugin(r, p)
			})
		},
	}

	addCaseFlag(cmd.Flags(), &pattern, "^lifecycle/")
	return cmd
}

// findProgram returns the program to run for arg, which is a path or the name of a plugin
// or builtin class, and the secrets in its configuration.
func (a *app) findProgram(
	ctx context.Context, s *settings.Settings, arg string,
) (p suite.Program, secrets configjson.Redactor, err error) {
	first, _, _ := strings.Cut(filepath.ToSlash(arg), "/")
	if first != arg && !skeleton.HasKind(first) {
		p, err = programAt(arg)
		return p, secrets, err
	}

	known, e, err := a.findPlugin(s, arg)
	if err != nil {
		return p, secrets, err
	}

	class := settingsOf(s, e)
	if p, err = a.pluginProgram(e, class); err == nil {
		p.Config, err = encodeConfig(ctx, known, e, class.Config)
	}
	return p, configjson.NewRedactor(class.Config), err
}

// programAt returns the program for an executable, or for the directory it was built in.
func programAt(file string) (suite.Program, error) {
	file, err := filepath.Abs(file)
	if err != nil {
		return suite.Program{}, err
	}

	info, err := os.Stat(file)
	if err == nil && info.IsDir() { // a module from "plugin new" builds an executable with the same name
		if _, err = os.Stat(filepath.Join(file, filepath.Base(file))); err != nil {
			return suite.Program{}, fmt.Errorf("%s is a directory; build the plugin and pass the path to its executable, or "+
				"install a Python class with pip and pass its name", file)
		}
		file = filepath.Join(file, filepath.Base(file))
	}

	p := suite.Program{Kind: pluginhandshake.KindWorker, Path: file}
	for _, kind := range []string{pluginhandshake.KindComm, pluginhandshake.KindCluster, pluginhandshake.KindAdmission} {
		if strings.HasPrefix(filepath.Base(file), pluginhandshake.BinaryPrefix(kind)) {
			p.Kind = kind
		}
	}
	return p, err
}

// pluginProgram returns the program that runs plugin e with its settings. A builtin class
// is run by this executable.
func (a *app) pluginProgram(e catalog.Entry, s plugins.ClassSettings) (suite.Program, error) {
	p := suite.Program{Kind: e.Kind, Path: e.Path, Args: s.Args, RequireTLS: s.MTLS == "on"}
	for _, variable := range a.environ {
		name, _, _ := strings.Cut(variable, "=")
		matches := func(pattern string) bool {
			matched, _ := path.Match(pattern, name) // a malformed pattern can still equal the name
			return matched || pattern == name
		}
		if slices.ContainsFunc(s.EnvPassthrough, matches) {
			p.Env = append(p.Env, variable)
		}
	}

	for k, v := range s.Env {
		p.Env = append(p.Env, k+"="+v)
	}

	if !e.Builtin {
		return p, nil
	}
	if (e.Kind == pluginhandshake.KindWorker && e.Name == worker.Dask) || (e.Python != nil && e.Python.Dask != "") {
		return p, usagef("worker class %s is Dask's own worker, not a plugin that the suite can test; to try it, run a "+
			"Dask program with: gdask run --worker-class=%[1]s -- python PROGRAM", e.Name)
	}

	p.Class = e.Name
	if e.Kind == pluginhandshake.KindWorker && e.Name == worker.Subprocess { // threadpool in a separate process
		p.Class = worker.Threadpool
	}

	var err error
	if p.Path, err = os.Executable(); err != nil || e.Python == nil {
		return p, err
	}

	return a.withPythonClass(p, e, s)
}

// withPythonClass makes p, which runs this executable, serve the Python class e.
func (a *app) withPythonClass(p suite.Program, e catalog.Entry, s plugins.ClassSettings) (suite.Program, error) {
	class, err := json.Marshal(interpreter.Class{Name: e.Name, Version: e.Python.Version, Schema: e.Python.Schema})
	if err != nil {
		return p, err
	}

	// The suite starts workers in other directories, where they would not find a module in
	// the current one.
	modules := filepath.SplitList(cmp.Or(s.Env["PYTHONPATH"], a.getenv("PYTHONPATH")))
	if catalog.IsDotted(e.Name) {
		modules = append(modules, ".")
	}

	for i := range modules {
		if modules[i], err = filepath.Abs(modules[i]); err != nil {
			return p, err
		}
	}

	p.Class = interpreter.ClassPlugin
	p.Env = append(p.Env, interpreter.ClassEnv+"="+string(class),
		"PYTHONPATH="+strings.Join(modules, string(os.PathListSeparator)))
	return p, nil
}

// encodeConfig encodes a plugin's configuration in the form that gdask passes to the plugin.
func encodeConfig(ctx context.Context, known knownPlugins, e catalog.Entry, config map[string]any) ([]byte, error) {
	if len(config) == 0 {
		return nil, nil
	}

	schema := managerSchema(e)
	if e.Python != nil {
		schema = e.Python.Schema
	} else if !e.Builtin {
		// The suite reports a failure to describe the plugin.
		if described, err := schemaOf(ctx, known, e); err == nil {
			schema = described.Config
		}
	}

	text, err := configjson.Encode(config, schema)
	if err != nil {
		return nil, fmt.Errorf("plugins.%s.%s.config: %w", e.Kind, e.Name, err)
	}
	return text, nil
}

func addCaseFlag(flags *pflag.FlagSet, pattern *string, example string) {
	flags.StringVar(pattern, "run", "", "run only cases whose names match this regular `expression`, such as "+example)
}

// runSuite runs the conformance cases that match only and prints a line for each. names
// lists all available cases.
func (a *app) runSuite(ctx context.Context, path string, only *regexp.Regexp, names []string, run func(*testReport)) error {
	_, _ = fmt.Fprintln(a.out, path)
	r := &testReport{app: a, ctx: ctx, only: only, noted: map[string]bool{}}
	run(r)
	r.printNotes("")

	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted after %d cases", r.cases)
	case r.cases == 0:
		return usagef("no case matches --run %q; available cases: %s", only, strings.Join(names, ", "))
	case r.failures > 0:
		return fmt.Errorf("%d of %d cases failed", r.failures, r.cases)
	}

	summary := fmt.Sprintf("all %d cases passed", r.cases)
	if n := len(r.unchecked); n > 0 {
		summary = fmt.Sprintf("%d cases passed, %d %s: %s",
			r.cases-n, n, suite.NotChecked, strings.Join(r.unchecked, ", "))
	}

	_, err := fmt.Fprintln(a.out, summary)
	return err
}

// testReport prints each case as it finishes. The conformance suite uses it like a *testing.T.
type testReport struct {
	app             *app
	ctx             context.Context
	only            *regexp.Regexp
	secrets         configjson.Redactor
	noted           map[string]bool
	cases, failures int
	unchecked       []string // cases that could not check their rule
	caseUnchecked   bool     // whether the current case is one of them
	errors, notes   []string // messages from the current case
}

// Context returns the command's context.
func (r *testReport) Context() context.Context { return r.ctx }

// Run runs one case and prints its result.
func (r *testReport) Run(name string, f func(*testReport)) bool {
	if r.ctx.Err() != nil || !r.only.MatchString(name) {
		return true
	}

	start := time.Now()
	f(r)
	if r.ctx.Err() != nil { // the case failed because of the interrupt
		return false
	}

	r.cases++

	verdict := "ok  "
	switch {
	case len(r.errors) > 0:
		verdict = "FAIL"
		r.failures++
	case r.caseUnchecked:
		verdict = "-   "
		r.unchecked = append(r.unchecked, name)
	}

	r.caseUnchecked = false
	_, _ = fmt.Fprintf(r.app.out, "%s  %-30s %6.2f s\n", verdict, name, time.Since(start).Seconds())
	failed := len(r.errors) > 0
	r.printNotes("      ")
	return !failed
}

// printNotes prints the messages reported since the last call.
func (r *testReport) printNotes(indent string) {
	for _, text := range append(r.notes, r.errors...) {
		_, _ = fmt.Fprintf(r.app.out, "%s%s\n", indent, strings.ReplaceAll(r.secrets.Text(text), "\n", "\n"+indent))
	}
	r.errors = nil
	r.notes = nil
}

// Errorf marks the current case as failed.
func (r *testReport) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

// Logf prints a note below the current case. Duplicate notes are dropped.
func (r *testReport) Logf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	r.caseUnchecked = r.caseUnchecked || strings.HasPrefix(text, suite.NotChecked)
	if !r.noted[text] {
		r.noted[text] = true
		r.notes = append(r.notes, text)
	}
}
