package install

import (
	"cmp"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/units"
)

// buildTimeout limits the time for downloading modules and building.
const buildTimeout = 30 * time.Minute

// build compiles a Go package. Unless the user enables cgo, the same source and Go
// release produce an identical file in any directory on any machine, so lock files are
// reproducible.
func (g *Getter) build(ctx context.Context, from Source, e *Executable, built lockfile.Binary) error {
	program, err := exec.LookPath("go")
	if err != nil {
		return errors.New("go not found in PATH; install it from https://go.dev/dl, or install the plugin from an executable")
	}

	ctx, cancel := context.WithTimeoutCause(ctx, buildTimeout,
		fmt.Errorf("build timed out after %s", units.FormatDuration(buildTimeout)))
	defer cancel()

	bin := filepath.Join(filepath.Dir(e.Path), "bin")
	if err := os.Mkdir(bin, 0o700); err != nil {
		return err
	}

	cmd := exec.CommandContext(ctx, program, "install", "-trimpath", string(from.text))
	if from.kind == folder {
		cmd = exec.CommandContext(ctx, program,
			"build", "-trimpath", "-buildvcs=false", "-o", bin+string(filepath.Separator), ".")
		cmd.Dir = string(from.text)
	}

	platform := cmp.Or(g.Platform, lockfile.Platform())
	system, arch, _ := strings.Cut(platform, "/")
	cmd.Env = process.WithDefaults(g.Environ, map[string]string{"CGO_ENABLED": "0"})
	cmd.Env = process.WithOverrides(cmd.Env, map[string]string{"GOBIN": bin, "GOOS": system, "GOARCH": arch})

	if from.kind == module && platform != lockfile.Platform() { // go install puts such builds only under GOPATH
		goEnv := exec.CommandContext(ctx, program, "env", "GOMODCACHE")
		goEnv.Env = g.Environ

		cache, err := process.Output(ctx, goEnv)
		if err != nil {
			return buildError(from, err)
		}

		cmd.Env = process.WithOverrides(cmd.Env, map[string]string{
			"GOBIN":      "",
			"GOPATH":     filepath.Dir(bin),
			"GOMODCACHE": strings.TrimSpace(string(cache)),
		})
		bin = filepath.Join(bin, system+"_"+arch)
	}

	cmd.Env = process.WithOverrides(cmd.Env, g.toolchain(ctx, program, built))

	start := time.Now()
	stopReport := g.report("building "+from.String(), func() string {
		return units.FormatDuration(time.Since(start).Round(time.Second)) + " elapsed"
	})
	defer stopReport()

	if from.kind == folder {
		flags, err := stampFlags(ctx, cmd)
		if err != nil {
			return err
		}
		cmd.Args = slices.Insert(cmd.Args, len(cmd.Args)-1, flags...) // before the package
	}

	if _, err := process.Output(ctx, cmd); err != nil {
		return buildError(from, err)
	}

	return e.moveFrom(bin, from)
}

// splitGoVersion splits a version such as "go1.26.1-X:nodwarf5" or "go1.26.1-acme X:nodwarf5"
// into values for GOTOOLCHAIN and GOEXPERIMENT.
func splitGoVersion(text string) (release, experiment string) {
	release, experiment, _ = strings.Cut(strings.TrimSpace(text), "X:")
	release, _, _ = strings.Cut(release, " ")
	return strings.TrimSuffix(release, "-"), experiment
}

// toolchain returns the environment variables that make the go command repeat a locked build.
func (g *Getter) toolchain(ctx context.Context, program string, built lockfile.Binary) map[string]string {
	release, experiment := splitGoVersion(built.Go) // earlier releases locked both in one field
	experiment = cmp.Or(built.GoExperiment, experiment)
	if !version.IsValid(release) { // nothing is locked, or a development version that cannot be selected
		return nil
	}
	if experiment == "" {
		return map[string]string{"GOTOOLCHAIN": release}
	}

	// Some Linux distributions build Go itself with an experiment. Naming its release would
	// download the official one instead.
	goEnv := exec.CommandContext(ctx, program, "env", "GOVERSION")
	goEnv.Env = process.WithOverrides(g.Environ, map[string]string{"GOTOOLCHAIN": "local"})

	out, _ := process.Output(ctx, goEnv) // the build reports a broken go command
	localRelease, localExperiment := splitGoVersion(string(out))
	if localRelease == release && localExperiment == experiment {
		release = "local"
	}
	return map[string]string{"GOTOOLCHAIN": release, "GOEXPERIMENT": experiment}
}

// moveFrom moves the only program in bin to e.Path and reads its build information.
func (e *Executable) moveFrom(bin string, from Source) error {
	programs, err := os.ReadDir(bin)
	if err != nil {
		return err
	}
	if len(programs) != 1 {
		return fmt.Errorf("%s contains %d programs, expected one; specify a single package", from, len(programs))
	}

	if err := os.Rename(filepath.Join(bin, programs[0].Name()), e.Path); err != nil {
		return err
	}

	info, err := buildinfo.ReadFile(e.Path)
	if err != nil {
		return err
	}
	e.Go, e.GoExperiment = splitGoVersion(info.GoVersion)

	if from.kind == module {
		e.Source = lockfile.Source(info.Path + "@" + info.Main.Version)
		e.ModuleChecksum = info.Main.Sum
	}
	return nil
}

var (
	urlPattern = lazyregexp.New(`[a-zA-Z][a-zA-Z0-9+.-]*://\S*[^\s'":,.)]`)
	publicURL  = lazyregexp.New(`^(file:///|https://(go\.dev|golang\.org)/)`)
)

// redactURLs redacts the URLs in the output of go and git, which get credentials from
// GOPROXY and Git's configuration.
func redactURLs(text string) string {
	return urlPattern().ReplaceAllStringFunc(text, func(u string) string {
		if publicURL().MatchString(u) {
			return u
		}
		return lockfile.Source(u).String()
	})
}

// buildError wraps the go command's output with advice on fixing it.
func buildError(from Source, err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}

	text := err.Error()
	if _, output, ok := strings.Cut(text, ": "); ok && strings.HasPrefix(text, "exit status") {
		text = output
	}
	if len(text) >= 2000 { // process.Output keeps only this much of the end, which may start inside a URL
		text = text[strings.IndexAny(text, " \n")+1:]
	}

	lines := slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool {
		return strings.HasPrefix(line, "go: downloading ")
	})
	text = redactURLs(strings.Join(lines, "\n"))

	mentions := func(phrases ...string) bool {
		return slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(text, phrase) })
	}
	switch {
	case from.kind == module && mentions("replace directives", "exclude directives"):
		return errors.New("its go.mod has replace or exclude directives, which apply only in the main module; clone the " +
			"repository and run `gdask plugin install ./DIRECTORY`")
	case from.kind == folder && mentions("no main packages", "no Go files"):
		return fmt.Errorf("%s is not a Go main package; specify the directory that has the plugin's main function", from)
	case from.kind == folder && mentions("go mod tidy", "go.sum", "no required module", "go get "):
		return fmt.Errorf("module has missing dependencies; run `go -C %s mod tidy` and try again:\n%s", from.text, text)
	}

	return fmt.Errorf("build failed:\n%s", text)
}
