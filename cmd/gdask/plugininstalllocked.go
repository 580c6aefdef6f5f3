package main

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/cmd/gdask/install"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/process"
)

// installLocked installs exactly the plugins in the lock file.
func (in *installation) installLocked(ctx context.Context) error {
	path := in.settings.LockFile
	lock, err := lockfile.Read(path)
	if err != nil {
		return err
	}
	if len(lock.Plugins) == 0 {
		return usagef("no plugins in %s; specify a source to install", path)
	}

	known, err := in.withoutLock()
	if err != nil {
		return err
	}

	done := []installedPlugin{}
	var errs []error
	for _, key := range lock.Keys() {
		p, err := in.installKey(ctx, known, key, lock.Plugins[key])
		if err == nil && in.platform != "" {
			p, err = in.installLockedBuild(ctx, p, lock.Plugins[key])
		}

		if err == nil {
			done = append(done, p)
			err = in.printInstalled(p)
		} else {
			err = fmt.Errorf("failed to install %s: %w", key, err)
		}

		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}

	return in.finish(done, errs)
}

// installKey installs a locked plugin unless it is already installed.
func (in *installation) installKey(
	ctx context.Context, known knownPlugins, key string, locked lockfile.Plugin,
) (p installedPlugin, err error) {
	b, ok := locked.Files[lockfile.Platform()]
	if !ok {
		b = anyModule(locked)
		if b.Source == "" {
			return p, fmt.Errorf("%s has no file for %s; add one with: %s",
				in.settings.LockFile, lockfile.Platform(), in.commandLine("plugin install SOURCE"))
		}
	}

	if e, err := known.find(key); err == nil && !e.Builtin {
		if sum, err := process.Checksum(e.Path); err == nil && sum == b.Checksum {
			return installedPlugin{
				Kind:     e.Kind,
				Name:     e.Name,
				Version:  locked.Version,
				Path:     e.Path,
				Source:   b.Source,
				Checksum: sum,
				LockFile: in.settings.LockFile,
			}, nil
		}
	}

	source, err := install.ParseSource(b.Source, filepath.Dir(in.settings.LockFile))
	if err != nil {
		return p, err
	}
	return in.install(ctx, source, key, b)
}

// anyModule returns the Go module that a plugin was built from on another platform, so
// that it can be built for this one too.
func anyModule(p lockfile.Plugin) lockfile.Binary {
	for _, platform := range slices.Sorted(maps.Keys(p.Files)) {
		if b := p.Files[platform]; b.ModuleChecksum != "" {
			b.Checksum = ""
			return b
		}
	}
	return lockfile.Binary{}
}

// compare returns an error if an executable does not match the lock file. platform is ""
// for this machine's.
func (in *installation) compare(e install.Executable, locked lockfile.Binary, platform string) error {
	source := locked.Source.String()
	if strings.ContainsAny(source, "?&<> ") {
		source = "'" + source + "'"
	}

	command := in.installCommand(source, platform)
	switch {
	case locked.ModuleChecksum != e.ModuleChecksum:
		return fmt.Errorf("checksum mismatch for %s: got %s, %s expects %s; if you trust the new contents, run: %s",
			locked.Source, e.ModuleChecksum, in.settings.LockFile, locked.ModuleChecksum, command)
	case locked.Checksum == "" || locked.Checksum == e.Checksum:
		return nil
	case e.Go != "":
		return fmt.Errorf(
			"checksum mismatch for %s built with %s: got %s, %s expects %s; the Go settings may differ; to accept this build, run: %s",
			locked.Source, e.Go, e.Checksum, in.settings.LockFile, locked.Checksum, command)
	}

	return fmt.Errorf("checksum mismatch for %s: got %s, %s expects %s; if you trust the new contents, run: %s",
		locked.Source, e.Checksum, in.settings.LockFile, locked.Checksum, command)
}
