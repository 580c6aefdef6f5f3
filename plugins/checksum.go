package plugins

import (
	"fmt"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/helper/shellquote"
)

// pin sets the path of an external plugin in spec, and the checksum that the file must have.
func (l *launcher[C]) pin(plugin catalog.Entry, spec *launch.Spec) error {
	if f := l.fetched[plugin.Name]; f.isChosen() {
		f.pin(spec)
		return nil
	}

	spec.Path = plugin.Path
	spec.Checksum = l.classes[plugin.Name].Checksum
	spec.Mismatch = ""
	if spec.Checksum != "" {
		return nil
	}

	locked, err := l.settings.readLock()
	if err != nil {
		return err
	}

	spec.Checksum = locked.Checksum(plugin.Kind, plugin.Name)
	if own := l.ownFile(plugin.Name); (spec.Checksum != "" || l.settings.Strict) && l.isKeptAt(own, plugin.Path) {
		spec.Checksum = own.Checksum() // the lock file may name the next version
	}
	spec.Mismatch = l.settings.Mismatch(plugin.Path)

	if spec.Checksum == "" && l.settings.inJob() {
		if spec.Checksum, err = l.settings.fallbackChecksum(plugin); err != nil {
			return err
		}
	}

	if l.settings.Strict && spec.Checksum == "" {
		return strictError(plugin)
	}

	return nil
}

// strictError returns the error for a plugin that plugins.strict rejects.
func strictError(plugin catalog.Entry) error {
	return fmt.Errorf("%s plugin %q: plugins.strict is set but %s has no checksum; pin it with: gdask plugin verify %s",
		plugin.Kind, plugin.Name, plugin.Path, plugin.Name)
}

// StaleBuild returns a warning if a plugin was installed from a directory whose code has changed since, and otherwise nil.
func (s *Settings) StaleBuild(e catalog.Entry) error {
	dir := e.ChangedSource()
	if dir == "" {
		return nil
	}
	return fmt.Errorf("%s plugin %q: its source has changed since it was installed; to rebuild it, run: %s %s",
		e.Kind, e.Name, s.installCommand(), shellquote.Argument(dir))
}

// StaleBuilds returns the warnings of [Settings.StaleBuild] for the named plugins.
func (l *launcher[C]) StaleBuilds(names []string) (warnings []error) {
	for _, name := range names {
		if warning := l.settings.StaleBuild(l.catalog.Executable(name)); warning != nil {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}
