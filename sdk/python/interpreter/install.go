package interpreter

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// Plugin installs packages under dir and returns the command that runs a Python plugin by
// calling main in module. It uses the interpreter chosen by [Find], with the same
// environment as when the user starts it, including anything set by a wrapper script that
// loads environment modules.
func Plugin(ctx context.Context, named, key string, env []string, dir, module string, packages map[string]fs.FS) (path string, args []string, err error) {
	i, err := find(ctx, named, key, env)
	if err != nil {
		return "", nil, err
	}
	script, err := Install(filepath.Join(dir, "src"), module, packages)
	if err != nil || len(i.set) == 0 || runtime.GOOS == "windows" {
		return i.path, []string{script}, err
	}
	launcher := filepath.Join(dir, "src", "python.sh")
	if err := os.WriteFile(launcher, []byte(launcherText(i)), 0o600); err != nil {
		return "", nil, fmt.Errorf("write Python launcher script: %w", err)
	}
	return "/bin/sh", []string{launcher, script}, nil // the directory may be mounted noexec
}

// launcherText returns a shell script that starts an interpreter with its environment variables.
func launcherText(i found) string {
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(i.set)) {
		text.WriteString("export " + name + "=" + quote(i.set[name]) + "\n")
	}
	return text.String() + "exec " + quote(i.path) + ` "$@"` + "\n"
}

// variableName matches valid shell variable names.
var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// changedVariables returns the variables in after, an interpreter's environment as JSON,
// that were added or changed relative to before.
func changedVariables(before []string, after string) map[string]string {
	var now map[string]string
	if json.Unmarshal([]byte(after), &now) != nil { // the script printed something else
		return nil
	}
	own := []string{"_", "SHLVL", "PWD", "OLDPWD", "LC_CTYPE"} // set by the shell or by Python itself
	maps.DeleteFunc(now, func(name, value string) bool {
		return slices.Contains(own, name) || slices.Contains(before, name+"="+value) || !variableName.MatchString(name) || strings.HasPrefix(name, "__") ||
			strings.ContainsRune(value, '\uFFFD') // not valid UTF-8
	})
	return now
}

// callMain includes the guard that multiprocessing requires, since processes spawned by
// tasks import the script again.
const callMain = "if __name__ == \"__main__\":\n    main()\n"

// Install writes Python packages, keyed by name, under dir. It returns the path of a
// script that calls main in module.
func Install(dir, module string, packages map[string]fs.FS) (script string, err error) {
	for name, source := range packages {
		if err := installPackage(filepath.Join(dir, name), source); err != nil {
			return "", fmt.Errorf("install Python package %s: %w", name, err)
		}
	}
	script = filepath.Join(dir, "start_"+strings.ReplaceAll(module, ".", "_")+".py")
	if err := os.WriteFile(script, []byte("from "+module+" import main\n\n"+callMain), 0o600); err != nil {
		return "", fmt.Errorf("write startup script for %s: %w", module, err)
	}
	return script, nil
}

func installPackage(dir string, source fs.FS) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	names, err := fs.Glob(source, "*.py")
	if err != nil {
		return err
	}
	for _, name := range names {
		text, err := fs.ReadFile(source, name)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			return err
		}
	}
	return nil
}
