package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/install"
	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/cmd/gdask/skeleton"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// installation holds the state of one `gdask plugin install` run.
type installation struct {
	*app
	settings *settings.Settings
	getter   install.Getter
	dirs     []string // candidate install directories, in order of preference
	platform string   // another platform to install builds for; "" for this machine's
	locked   bool     // sources must match the lock file
	json     bool
}

// installedPlugin is an entry in the output of `gdask plugin install --json`.
type installedPlugin struct {
	Kind     string          `json:"kind"`
	Name     string          `json:"name"`
	Version  string          `json:"version"`
	Path     string          `json:"path"`
	Source   lockfile.Source `json:"source"`
	Checksum string          `json:"checksum"`
	LockFile string          `json:"lock_file"`
	Changed  bool            `json:"changed"`            // false if the same file was already installed
	Platform string          `json:"platform,omitempty"` // set for a build for other machines

	replaced string // checksum of the previous file, if any
}

func (a *app) pluginInstallCommand() *cobra.Command {
	in := installation{app: a}
	cmd := &cobra.Command{
		Use:   "install [SOURCE...]",
		Short: "Install plugins and lock their versions and checksums",
		Args:  cobra.ArbitraryArgs,
		Long: "Install plugins from files, URLs or Go modules into your plugin directory. SOURCE is one of:\n\n" +
			"  ./gdask-plugin-worker-mine                      an executable, or a .zip, .tar.gz or other archive of one\n" +
			"  ./mine                                          a directory containing a Go module\n" +
			"  https://example.org/gdask-plugin-worker-mine    the URL of an executable or archive\n" +
			"  example.com/gdask-plugin-worker-mine@v1.2.0     a Go package at a version, a branch or latest\n\n" +
			"Each plugin is started and checked before it replaces an installed version. Running processes keep\n" +
			"using the old file. The plugin's version, source and checksum are recorded in plugins.lock, which\n" +
			"is stored next to the --config file or in your configuration directory. Clusters refuse to run a\n" +
			"plugin that does not match the lock file.\n\n" +
			"Without a SOURCE, install exactly the plugins in the lock file, for example on another machine.\n\n" +
			"Passwords and query tokens in a URL are neither printed nor recorded. To reinstall such a plugin, put\n" +
			"the password in ~/.netrc, or pass the full URL with --locked.\n\n" +
			"With --platform, keep builds for workers on another operating system or architecture. Go source is\n" +
			"cross-compiled. For any other plugin, SOURCE is the file or URL of that platform's build.",
		Example: "  gdask plugin install ./gdask-plugin-worker-mine\n" +
			"  gdask plugin install example.com/gdask-plugin-worker-mine@latest\n" +
			"  gdask --config cluster.yaml plugin install\n" +
			"  gdask --config cluster.yaml plugin install --platform linux/arm64",
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := a.load(cmd.Flags(), nil)
			if err != nil {
				return err
			}
			if err := in.prepare(s, cmd.Flags().Changed("plugin-dir"), len(args)); err != nil {
				return err
			}
			defer a.warnSecrets(s.LockFile) // afterwards, since installing may remove them

			if len(args) == 0 {
				return in.installLocked(cmd.Context())
			}
			return in.installAll(cmd.Context(), args)
		},
	}

	f := cmd.Flags()
	f.StringVar(&in.getter.Checksum, "sha256", "", "expected `checksum` of the file, as published by its author; for an "+
		"archive, the checksum of the archive")
	f.BoolVar(&in.locked, "locked", false, "install a file or URL only if the lock file has its checksum")
	f.BoolVar(&in.getter.AllowHTTP, "allow-http", false, "allow unencrypted downloads from other hosts")
	f.StringVar(&in.platform, "platform", "", "install builds for workers on this `OS/ARCH`, such as linux/arm64")
	addJSONFlag(f, &in.json)
	return cmd
}

var errNoLockFile = errors.New(
	"cannot determine the location of the plugin lock file; set HOME or pass a configuration file with --config")

// checksumText matches a checksum as printed by sha256sum or gdask.
var checksumText = lazyregexp.New(`^(sha256:)?[0-9a-fA-F]{64}$`)

// prepare validates the flags and locates the plugin directories and the lock file. explicitDir
// indicates that the user specified a directory.
func (in *installation) prepare(s *settings.Settings, explicitDir bool, sources int) error {
	in.settings = s
	in.getter.Environ = in.environ
	in.getter.Messages = in.err

	if sum := in.getter.Checksum; sum != "" {
		if !checksumText().MatchString(sum) {
			return usagef("invalid --sha256 %q: must be 64 hexadecimal digits", sum)
		}
		if sources != 1 {
			return usagef("--sha256 requires exactly one source, got %d", sources)
		}
		in.getter.Checksum = "sha256:" + strings.ToLower(strings.TrimPrefix(sum, "sha256:"))
	}

	if in.platform != "" && !platformText().MatchString(in.platform) {
		return usagef("invalid --platform %q: must be GOOS/GOARCH, such as linux/arm64", in.platform)
	}

	if in.platform == lockfile.Platform() {
		in.platform = ""
	}

	if s.LockFile == "" {
		return errNoLockFile
	}

	in.getter.LockDir = filepath.Dir(s.LockFile)
	known, err := in.withoutLock()
	if err != nil {
		return err
	}

	in.dirs = known.Directories()
	if explicitDir {
		in.dirs = in.dirs[:1]
	}

	return nil
}

// withoutLock looks up plugins while ignoring the lock file, which may be what needs fixing.
func (in *installation) withoutLock() (knownPlugins, error) {
	s := *in.settings
	s.Options.Plugins.LockFile = ""
	return in.knownPlugins(&s)
}

// exampleNamed returns the directory of the example plugin with that name in gdask's checkout, or "".
func (in *installation) exampleNamed(name string) string {
	if _, err := os.Stat(name); err == nil || !pluginhandshake.ValidName(name) {
		return ""
	}

	root := in.findCheckout()
	for _, prefix := range []string{"worker-", "comm-", "cluster-", "admission-"} {
		directory := filepath.Join(root, "examples", prefix+strings.TrimPrefix(name, prefix))
		if _, err := os.Stat(filepath.Join(directory, "main.go")); err == nil && root != "" {
			return directory
		}
	}
	return ""
}

// installAll installs each source, continuing after failures.
func (in *installation) installAll(ctx context.Context, sources []string) error {
	cwd, err := os.Getwd()
	if err != nil {
		return err
	}

	done := []installedPlugin{}
	var errs []error
	for _, arg := range sources {
		text := lockfile.Source(arg)
		source, err := install.ParseSource(text, cwd)
		var files []installedPlugin
		if err == nil {
			files, err = in.installSource(ctx, source)
		} else if example := in.exampleNamed(arg); example != "" {
			err = fmt.Errorf("no such file; to install gdask's example of that name, run `%s %s`",
				in.commandLine("plugin install"), shellquote.Argument(example))
		}
		if err != nil {
			err = fmt.Errorf("failed to install %s: %w", text, err)
		}

		for _, p := range files {
			done = append(done, p)
			err = errors.Join(err, in.printInstalled(p))
		}

		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}

	return in.finish(done, errs)
}

// finish prints the JSON result, if requested, and returns the joined errors.
func (in *installation) finish(done []installedPlugin, errs []error) error {
	if in.json {
		errs = append(errs, operate.WriteJSON(in.out, done))
	}
	return errors.Join(errs...)
}

// printInstalled prints the installed plugin and how to use it.
func (in *installation) printInstalled(p installedPlugin) error {
	if in.json {
		return nil
	}

	outcome := "installed"
	if !p.Changed {
		outcome = "already installed"
	}

	if p.Platform != "" {
		_, err := textutil.SafeFprintf(in.out, "%s %s %s for %s\n  file       %s\n",
			outcome, lockfile.Key(p.Kind, p.Name), p.Version, p.Platform, p.Path)
		return err
	}

	_, err := textutil.SafeFprintf(in.out, "%s %s %s\n  file       %s\n  lock file  %s\n  usage      %s\n", outcome,
		lockfile.Key(p.Kind, p.Name), p.Version, p.Path, p.LockFile,
		in.commandLine(skeleton.Flag(p.Kind, p.Name)))
	return err
}

// commandLine returns a gdask command line that includes the current --config flags.
func (a *app) commandLine(rest string) string {
	words := []string{"gdask"}
	for _, file := range a.files {
		words = append(words, "--config", shellquote.Argument(file))
	}
	return strings.Join(append(words, rest), " ")
}

// install fetches and checks a plugin, then adds it to the plugin directory and the lock
// file. If locked is non-empty, it is the lock file entry for key that the plugin must
// match.
func (in *installation) install(
	ctx context.Context, source install.Source, key string, locked lockfile.Binary,
) (p installedPlugin, err error) {
	dir, staged, err := in.stage()
	if err != nil {
		return p, err
	}
	defer func() { err = errors.Join(err, staged.Close()) }()

	e, key, err := in.fetch(ctx, source, staged.Path(), key, locked, "")
	if err != nil {
		return p, err
	}

	desc, err := install.Describe(ctx, e.Path, in.environ)
	if err != nil {
		return p, withScriptHint(err, e.Path, "KIND.NAME")
	}
	if found := lockfile.Key(desc.Kind, desc.Name); key != "" && found != key {
		return p, fmt.Errorf("source provides plugin %s, expected %s", found, key)
	}
	if !pluginhandshake.ValidName(desc.Name) || !skeleton.HasKind(desc.Kind) {
		return p, fmt.Errorf("%s plugin %q is not supported by this version of gdask", desc.Kind, desc.Name)
	}

	p = installedPlugin{
		Kind:     desc.Kind,
		Name:     desc.Name,
		Source:   e.Source,
		Checksum: e.Checksum,
		LockFile: in.settings.LockFile,
		Path:     filepath.Join(dir, pluginhandshake.BinaryName(desc.Kind, desc.Name)),
	}

	checked := filepath.Join(staged.Path(), filepath.Base(p.Path))
	if err := os.Rename(e.Path, checked); err != nil {
		return p, err
	}

	if p.Version, err = in.check(ctx, p, checked); err != nil {
		// The staged path no longer exists by the time the error is shown.
		message := strings.ReplaceAll(singleLine(err), checked, "the file")
		return p, withScriptHint(errors.New(message), checked, p.Kind+"."+p.Name)
	}

	if err := in.commit(ctx, &p, checked, e); err != nil {
		return p, err
	}

	if key == "" {
		in.noteOmitted(e.Binary, "")
	}

	if tagged := releaseTag(e.Binary); tagged != "" && tagged != "v"+strings.TrimPrefix(p.Version, "v") {
		_, _ = textutil.SafeFprintf(in.err, "gdask: warning: the module's tag is %s, but the plugin reports version %q, which the lock file "+
			"and gdask status will show; its author should update the version in its code\n", tagged, p.Version)
	}
	return p, in.warn(p)
}

// releaseTag returns the tag of the Go module that a plugin was built from, or "" if it has none, as for a commit.
func releaseTag(b lockfile.Binary) string {
	_, version, _ := strings.Cut(string(b.Source), "@")
	if b.ModuleChecksum == "" || pseudoVersion().MatchString(version) {
		return ""
	}
	return strings.TrimSuffix(version, "+incompatible")
}

// withScriptHint adds advice to the error of a plugin that failed to run from path, if it
// is a script. key is the plugin's part of its configuration keys.
func withScriptHint(err error, path, key string) error {
	if platform, platformErr := platformOf(path); platformErr != nil || platform != "" {
		return err
	}
	return fmt.Errorf("%w\nonly the script itself is installed; if it needs files next to it, such as node_modules, leave it in "+
		"place and set plugins.%s.cmd to its path", err, key)
}

// stagePrefix is the name prefix of the staging directories in which plugins are checked.
const stagePrefix = ".install-"

// stage creates a staging directory inside the first writable plugin directory, so that
// the plugin can be moved into place atomically.
func (in *installation) stage() (dir string, staged *lockeddir.Dir, err error) {
	var errs []error
	for _, dir := range in.dirs {
		err := os.MkdirAll(dir, 0o755)
		if err == nil {
			err = lockeddir.RemoveAbandoned(dir, stagePrefix, process.LockSuffix)
		}
		if err == nil {
			staged, err = lockeddir.Make(dir, stagePrefix, process.LockSuffix)
		}
		if err == nil {
			return dir, staged, nil
		}
		errs = append(errs, err)
	}

	return "", nil, fmt.Errorf("no writable plugin directory; specify one with --plugin-dir: %w", errors.Join(errs...))
}

// commit moves a plugin to its final path and updates the lock file.
func (in *installation) commit(ctx context.Context, p *installedPlugin, from string, e install.Executable) error {
	return in.updateLockFile(ctx, func(lock *lockfile.File) (place func() error, err error) {
		key := lockfile.Key(p.Kind, p.Name)
		in.warnNewContents(lock.Plugins[key].Files[lockfile.Platform()], e.Binary)
		lock.Set(key, p.Version, e.Binary)
		p.replaced, _ = process.Checksum(p.Path) // empty if the file does not exist
		p.Changed = p.replaced != p.Checksum

		return func() error {
			if p.Changed {
				in.keepUserBuild(p)
				if err := os.Rename(from, p.Path); err != nil {
					return err
				}
			}

			if err := catalog.KeepBuild(p.Path, p.LockFile, p.Checksum, e.BuiltFrom); err != nil { // as without hard links
				_, _ = fmt.Fprintf(in.err, "gdask: cannot keep this build of %s for its lock file: %v\n"+
					"Edits of its source go unnoticed. Give each lock file its own directory in plugins.dirs.\n", p.Name, err)
			}
			return nil
		}, nil
	})
}

// updateLockFile updates the lock file while excluding other gdask commands. change returns a
// function to run just before the file is written.
func (a *app) updateLockFile(ctx context.Context, change func(*lockfile.File) (before func() error, err error)) error {
	if a.settings.LockFile == "" {
		return errNoLockFile
	}

	dir, err := process.UserDir(process.RunDirBases(a.getenv("XDG_RUNTIME_DIR"))...)
	if err != nil {
		return err
	}

	unlock, err := lockeddir.Lock(ctx, filepath.Join(dir, "plugins"))
	if err != nil {
		return err
	}
	defer unlock()

	lock, err := lockfile.Read(a.settings.LockFile)
	if err != nil {
		return err
	}

	before, err := change(lock)
	if err != nil {
		return err
	}
	return lock.Write(a.settings.LockFile, before)
}

// keepUserBuild keeps the file that is about to be replaced if clusters without --config need it. An earlier release may
// have installed it.
func (in *installation) keepUserBuild(p *installedPlugin) {
	userLockFile := filepath.Join(config.FromEnvironment(in.environ).UserDir, lockfile.Name)
	lock, err := lockfile.Read(userLockFile)
	if err == nil && p.replaced != "" && lock.Checksum(p.Kind, p.Name) == p.replaced && !catalog.IsKept(p.Path) {
		_ = catalog.KeepBuild(p.Path, userLockFile, p.replaced, catalog.BuildSource{}) // commit warns of the same failure
	}
}

// warn prints a warning if a cluster would not use the newly installed plugin.
func (in *installation) warn(p installedPlugin) error {
	known, err := in.withoutLock()
	if err != nil {
		return err
	}

	e, err := known.find(p.Kind + "/" + p.Name)
	path, _ := filepath.EvalSymlinks(p.Path) // the catalog resolves symlinks too
	pinned := settingsOf(in.settings, catalog.Entry{Kind: p.Kind, Name: p.Name})
	option := "plugins." + p.Kind + "." + p.Name
	switch {
	case err != nil:
		_, err = textutil.SafeFprintf(in.err, "gdask: %s is installed but cannot be used yet: %v\n", p.Name, err)
	case e.Path != path:
		_, err = textutil.SafeFprintf(in.err, "gdask: %s is installed, but %s takes precedence\n", p.Name, e.Path)
	case pinned.Checksum != "" && !strings.EqualFold(pinned.Checksum, p.Checksum):
		_, err = fmt.Fprintf(in.err,
			"gdask: %s is installed but does not match %s.checksum; remove that key, since the lock "+
				"file records the checksum\n", p.Name, option)
	case !catalog.HasVersion(p.Version, pinned.Version):
		_, err = textutil.SafeFprintf(in.err, "gdask: %s %s is installed, but %s.version requires %s\n",
			p.Name, p.Version, option, pinned.Version)
	}

	return err
}
