package suite

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// staticRules check the executable file, and the program's behavior when it is not
// started by a host.
var staticRules = []rule{
	{
		name:  "static/file",
		file:  true,
		check: checkFile,
		reason: "hosts find a plugin by its file name, gdask-plugin-<kind>-<name>, and only start it if no " +
			"other user can modify it",
		hint: "build it with go build -o and that file name, where <name> is a lowercase letter followed by up to 62 " +
			"letters, digits and dashes; then chmod 755",
	},
	{
		name:  "static/describe",
		file:  true,
		check: checkDescribe,
		reason: "`describe` must print a single JSON object describing the plugin and exit with code 0, without a " +
			"host; hosts reject a plugin whose name does not match its file name",
		hint: "print kind, name, version and services to stdout, and nothing else (sdk.Serve does this)",
	},
	{
		name:  "static/semver",
		file:  true,
		check: checkSemver,
		reason: "the version in `describe` must be a semantic version such as 1.4.0, since users see it in " +
			"listings and crash reports",
		hint: "set it with the Version option of worker.New, comm.New, clustermanager.New or admission.New",
	},
	{
		name:  "static/no-host",
		file:  true,
		check: checkNoHost,
		reason: "when run directly, without GDASK_PLUGIN, a plugin must print an explanation to stderr and exit " +
			"with a nonzero code",
		hint: "check GDASK_PLUGIN first (sdk.Serve does this)",
	},
	{
		name:  "static/wrong-kind",
		check: checkWrongKind,
		reason: "when started as the wrong kind of plugin, it must print an error to stderr and exit with a nonzero " +
			"code instead of failing later",
		hint: "compare GDASK_PLUGIN with the plugin's kind (sdk.Serve does this)",
	},
}

func checkFile(_ context.Context, e *env) error {
	name := strings.TrimSuffix(filepath.Base(e.program.Path), ".exe")
	prefix := pluginhandshake.BinaryPrefix(e.program.Kind)
	pluginName, ok := strings.CutPrefix(name, prefix)
	if !ok || !pluginhandshake.ValidName(pluginName) {
		return fmt.Errorf("file name is %q, want %s<name>", name, prefix)
	}

	st, err := os.Stat(e.program.Path)
	switch {
	case err != nil:
		return err
	case !st.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", e.program.Path)
	case runtime.GOOS != "windows" && st.Mode().Perm()&0o111 == 0:
		return fmt.Errorf("%s is not executable", e.program.Path)
	case runtime.GOOS != "windows" && st.Mode().Perm()&0o002 != 0:
		return fmt.Errorf("%s is world-writable", e.program.Path)
	}

	return nil
}

// describe runs the describe command.
func (e *env) describe(ctx context.Context) (sdk.Description, error) {
	var d sdk.Description
	p, err := e.run(ctx, append(slices.Clone(e.program.Args), "describe"))
	if err != nil {
		return d, err
	}
	if code := p.cmd.ProcessState.ExitCode(); code != 0 {
		return d, fmt.Errorf("describe: %s, want exit status 0", p.cmd.ProcessState)
	}

	if err := json.Unmarshal([]byte(p.stdout.text()), &d); err != nil {
		return d, fmt.Errorf("describe printed %q, which is not a JSON object: %w", shorten(p.stdout.text()), err)
	}
	return d, nil
}

func checkDescribe(ctx context.Context, e *env) error {
	d, err := e.describe(ctx)
	if err != nil {
		return err
	}

	name := strings.TrimSuffix(filepath.Base(e.program.Path), ".exe")
	if want := strings.TrimPrefix(name, pluginhandshake.BinaryPrefix(e.program.Kind)); d.Name != want {
		err = fmt.Errorf("name is %q, but the file name implies %q", d.Name, want)
	}
	return errors.Join(err, checkComplete(d, e.program.Kind))
}

// checkComplete returns an error for each missing or invalid field.
func checkComplete(d sdk.Description, kind string) error {
	var errs []error
	if d.Kind != kind {
		errs = append(errs, fmt.Errorf("kind is %q, want %q", d.Kind, kind))
	}
	if !pluginhandshake.ValidName(d.Name) {
		errs = append(errs, fmt.Errorf("name is %q, want a lowercase letter followed by up to 62 letters, "+
			"digits and dashes", d.Name))
	}
	if d.Version == "" {
		errs = append(errs, errors.New("version is missing"))
	}

	service := map[string]string{
		pluginhandshake.KindWorker:    pluginhandshake.WorkerV1,
		pluginhandshake.KindComm:      pluginhandshake.CommV1,
		pluginhandshake.KindCluster:   pluginhandshake.ClusterV1,
		pluginhandshake.KindAdmission: pluginhandshake.AdmissionV1,
	}
	if kind == pluginhandshake.KindWorker && !startsWorkers(d) {
		service[kind] = pluginhandshake.LayerV1
		if !isLayer(d) {
			errs = append(errs, fmt.Errorf("capabilities %q do not include %q, which a class needs if it serves only %s",
				d.Capabilities, pluginhandshake.CapabilityLayer, pluginhandshake.LayerV1))
		}
	}

	for _, s := range []string{pluginhandshake.PluginV1, service[kind]} {
		if !slices.Contains(d.Services, s) {
			errs = append(errs, fmt.Errorf("services %q do not include %s", d.Services, s))
		}
	}

	if len(d.Runtimes) == 0 && kind == pluginhandshake.KindWorker {
		errs = append(errs, errors.New("runtimes is missing; list the runtimes that the plugin's workers support, "+
			"such as \"go\""))
	}
	if len(d.ConfigSchema) > 0 && !json.Valid(d.ConfigSchema) {
		errs = append(errs, errors.New("config_schema is not valid JSON"))
	}

	return errors.Join(errs...)
}

// semver is a simplified version of the pattern from semver.org.
var semver = lazyregexp.New(`^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)` +
	`(-[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?(\+[0-9A-Za-z-]+(\.[0-9A-Za-z-]+)*)?$`)

func checkSemver(ctx context.Context, e *env) error {
	d, err := e.describe(ctx)
	if err != nil {
		return err
	}
	if !semver().MatchString(d.Version) {
		return fmt.Errorf("version %q is not a semantic version", d.Version)
	}
	return nil
}

func checkNoHost(ctx context.Context, e *env) error {
	p, err := e.run(ctx, e.program.Args)
	if err != nil {
		return err
	}
	return checkExplains(p)
}

func checkWrongKind(ctx context.Context, e *env) error {
	vars := []string{pluginhandshake.CookieEnv + "=" + pluginhandshake.KindGraph, "PLUGIN_UNIX_SOCKET_DIR=" + e.sockets()}
	if e.program.Class != "" {
		vars = append(vars, pluginhandshake.NameEnv+"="+e.program.Class)
	}

	p, err := e.run(ctx, e.program.Args, vars...)
	if err != nil {
		return err
	}
	return checkExplains(p)
}

// checkExplains checks that a program that was started incorrectly failed and printed the
// reason.
func checkExplains(p *process) error {
	var errs []error
	if p.cmd.ProcessState.ExitCode() <= 0 {
		errs = append(errs, fmt.Errorf("the process exited with %s, want a nonzero exit code", p.cmd.ProcessState))
	}
	if strings.TrimSpace(p.stderr.text()) == "" {
		errs = append(errs, errors.New("the process printed nothing to stderr"))
	}
	return errors.Join(errs...)
}
