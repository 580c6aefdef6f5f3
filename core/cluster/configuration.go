package cluster

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins/lockfile"
)

// useConfiguration applies the keys of gdask's configuration that a program must not ignore.
func (o *LocalOptions) useConfiguration() error {
	if err := o.useSelectedClass(); err != nil {
		return err
	}
	if err := o.useSelectedAdmission(); err != nil {
		return err
	}

	o.warnAboutUnreadKeys()
	for _, warning := range o.PluginWarnings() {
		o.logger().Warn(warning.Error())
	}
	return nil
}

// useFileAdvice ends the messages about keys that a program with its own options does not read.
const useFileAdvice = "pass clusterconfig.File to gdask.NewClient, or run the program with `gdask run` and let it use that cluster"

// warnAboutUnreadKeys names the other keys in the file of GDASK_CONFIG, which the user expects to apply.
func (o *LocalOptions) warnAboutUnreadKeys() {
	for _, path := range config.FromEnvironment(os.Environ()).Files {
		keys := slices.DeleteFunc(config.KeysIn(path), func(key string) bool { return key == "worker-class" || key == "admission" })
		if len(keys) > 0 {
			o.logger().Warn("this program sets its cluster's options itself, and ignores keys in GDASK_CONFIG; "+useFileAdvice,
				"file", path, "keys", strings.Join(keys, ", "))
		}
	}
}

// useSelectedAdmission defaults Admission to the plugins that gdask's configuration selects. It
// fails if they have settings there, since they would decide differently without them.
func (o *LocalOptions) useSelectedAdmission() error {
	if o.Admission != nil {
		return nil
	}

	names, loaded := o.readSelection("admission", "admission plugins")

	const advice = "set LocalOptions.Admission, " + useFileAdvice
	if loaded.IsInvalid("admission") {
		return fmt.Errorf("cluster: admission in gdask's configuration is invalid; run `gdask config check`, %s", advice)
	}
	if len(names) == 0 {
		return nil
	}

	needed := []string{"plugins.dirs", "plugins.strict"}
	for _, name := range names {
		needed = append(needed, "plugins.admission."+name)
	}
	if i := slices.IndexFunc(needed, loaded.IsSet); i >= 0 {
		return fmt.Errorf("cluster: gdask's configuration selects admission plugin %s and sets %s, "+
			"which a Go program does not read; %s", strings.Join(names, ","), needed[i], advice)
	}

	o.Admission = names
	o.useLockFile()
	return nil
}

// readSelection returns the plugins that a key of gdask's configuration lists, and which of the
// plugins' settings are set. what describes the plugins in a warning.
func (o *LocalOptions) readSelection(key, what string) (names []string, loaded *config.Loaded) {
	keys := new(config.Keys)
	keys.List(key, "", &names)
	for _, key := range []string{"plugins", "worker-config", "worker-secrets"} {
		config.Map(keys, key, "", config.Any, new(map[string]any))
	}

	sources := config.FromEnvironment(os.Environ())
	sources.DaskDirs = nil
	loaded, _ = config.Load(keys, sources) // every other key is an error here

	if unread := loaded.UnreadFiles(); len(unread) > 0 {
		o.logger().Warn("cannot tell whether gdask's configuration selects "+what+"; run `gdask config check`", "files", unread)
	}
	return names, loaded
}

// useLockFile defaults the lock file to that of gdask's configuration.
func (o *LocalOptions) useLockFile() {
	sources := config.FromEnvironment(os.Environ())
	lock := sources.Beside(lockfile.Name)
	if _, err := os.Stat(lock); err == nil && o.Plugins.LockFile == "" {
		o.Plugins.LockFile = lock
	}
}
