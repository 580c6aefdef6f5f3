package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/cmd/gdask/install"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// This file handles plugin URLs with credentials, which stay out of the output and the lock file.

// fetch gets an executable for platform, which is "" for this machine's, and verifies it
// before anything runs it. It must match locked, the lock file entry for key, if there is
// one. With --locked, it must match any entry, and fetch returns that entry's key.
func (in *installation) fetch(
	ctx context.Context, source install.Source, dir, key string, locked lockfile.Binary, platform string,
) (_ install.Executable, foundKey string, _ error) {
	getter := in.getter
	getter.Platform = platform

	e, err := getter.Get(ctx, source, dir, locked)
	_, denied := errors.AsType[install.DeniedError](err)
	switch {
	case err == nil && in.locked && locked.Source == "":
		key, e.Binary, err = in.lockedEntry(e.Checksum, cmp.Or(platform, lockfile.Platform()))
		return e, key, err
	case locked.Source == "":
		return e, key, err
	case err == nil && locked.Omitted == lockfile.OmittedQuery && e.Checksum != locked.Checksum:
		err = fmt.Errorf("checksum mismatch for %s: got %s, %s expects %s",
			source, e.Checksum, in.settings.LockFile, locked.Checksum)
	case err == nil:
		if !source.IsCode() {
			// Restoring a plugin leaves the lock file as it is.
			e.Source = locked.Source
			e.Omitted = locked.Omitted
		}
		return e, key, in.compare(e, locked, platform)
	case ctx.Err() != nil || !source.IsURL() || (!denied && locked.Omitted == ""):
		return e, key, err
	}

	return e, key, fmt.Errorf("%w\n%s", err, in.credentialsAdvice(locked, platform))
}

// lockedEntry returns the lock file entry that has the given checksum.
func (in *installation) lockedEntry(checksum, platform string) (key string, b lockfile.Binary, err error) {
	lock, err := lockfile.Read(in.settings.LockFile)
	if err != nil {
		return "", b, err
	}

	for _, key := range lock.Keys() {
		files := lock.Plugins[key].Files
		// A script is locked only for the platform that installed it.
		for _, other := range slices.Sorted(maps.Keys(files)) {
			b = cmp.Or(files[platform], files[other])
			if b.Checksum == checksum {
				return key, b, nil
			}
		}
	}

	return "", b, fmt.Errorf(
		"checksum mismatch: got %s, which %s does not lock for %s; if you trust the new contents, omit --locked",
		checksum, in.settings.LockFile, platform)
}

// credentialsAdvice says how to install a locked plugin whose URL needs credentials.
func (in *installation) credentialsAdvice(b lockfile.Binary, platform string) string {
	command := in.installCommand("--locked 'URL'", platform)
	u, ok := b.Source.URL()
	if !ok || b.Omitted == lockfile.OmittedQuery || b.Source.HasSecret() {
		return fmt.Sprintf("to reinstall from %s, pass the full URL with its query parameters and valid credentials: %s",
			b.Source, command)
	}

	return fmt.Sprintf(
		"to log in when reinstalling from %s, add \"machine %s login USER password PASSWORD\" to %s, or pass the URL "+
			"with its credentials: %s", b.Source, u.Hostname(), in.getter.NetrcPath(), command)
}

// installCommand returns a `gdask plugin install` command line for platform.
func (a *app) installCommand(arguments, platform string) string {
	if platform != "" && platform != lockfile.Platform() {
		arguments += " --platform " + platform
	}
	return a.commandLine("plugin install " + arguments)
}

// noteOmitted tells the user that the lock file alone cannot restore a new entry.
func (in *installation) noteOmitted(b lockfile.Binary, platform string) {
	if b.Omitted != "" {
		_, _ = fmt.Fprintf(in.err, "gdask: %s does not record the URL's %s, which may be secret; %s\n",
			lockfile.Name, b.Omitted, in.credentialsAdvice(b, platform))
	}
}

// warnNewContents warns if a URL that was probably passed only for its credentials
// replaces the locked checksum.
func (in *installation) warnNewContents(old, b lockfile.Binary) {
	if b.Omitted != "" && old.Source == b.Source && old.Checksum != b.Checksum {
		_, _ = fmt.Fprintf(in.err,
			"gdask: warning: %s has changed, so %s replaces %s in %s; --locked rejects such changes\n",
			b.Source, b.Checksum, old.Checksum, lockfile.Name)
	}
}

// secretNotes returns a note for each URL with credentials that an earlier release locked.
// They are not removed automatically, since other machines may depend on them.
func (a *app) secretNotes(lock *lockfile.File, file string) (notes []error) {
	for _, key := range lock.Keys() {
		files := lock.Plugins[key].Files
		for _, platform := range slices.Sorted(maps.Keys(files)) {
			if source := files[platform].Source; source.HasSecret() {
				notes = append(notes, fmt.Errorf(
					"%s may contain a secret in the URL of %s for %s (%s); revoke it if the file was shared, "+
						"and remove it by passing the full URL to: %s", file, key, platform, source, a.installCommand("'URL'", platform)))
			}
		}
	}
	return notes
}

// warnSecrets prints the secretNotes of a lock file.
func (a *app) warnSecrets(file string) {
	if lock, err := lockfile.Read(file); err == nil { // the command reports an invalid file itself
		for _, note := range a.secretNotes(lock, file) {
			_, _ = fmt.Fprintf(a.err, "gdask: warning: %v\n", note)
		}
	}
}

// flagPrefix matches the name of a flag that is joined to its value.
var flagPrefix = lazyregexp.New(`^--?[\w-]+=`)

// redactArguments removes the credentials of URLs in args from an escaped error message. A URL in
// the wrong place is quoted by code that takes it for a command, a flag's value or a name.
func redactArguments(message string, args []string) string {
	isPluginCommand := slices.Contains(args, "plugin")
	for _, arg := range args {
		arg = strings.TrimSpace(flagPrefix().ReplaceAllString(arg, ""))

		isURL := strings.HasPrefix(arg, "http://") || strings.HasPrefix(arg, "https://")
		source := lockfile.Source(arg)
		if (!isURL && !isPluginCommand) || !source.HasSecret() {
			continue
		}

		redacted := textutil.EscapeLine(source.String())
		for _, form := range []string{arg, path.Clean(arg)} { // it may have been taken for a path
			quoted := strconv.Quote(form)
			replacer := strings.NewReplacer(
				quoted[1:len(quoted)-1], redacted,
				textutil.EscapeLine(form), redacted,
				textutil.EscapeLines(form, "  "), redacted,
			)
			message = replacer.Replace(message)
		}
	}
	return message
}
