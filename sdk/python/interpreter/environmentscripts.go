package interpreter

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// scriptText is a console script, given the shell's word for its interpreter, a module and a function.
// The shell runs the second line, which is a string to Python. A #! line could not hold every path.
const scriptText = `#!/bin/sh
'''exec' %s "$0" "$@"
' '''
import sys
from %s import %s

if __name__ == "__main__":
    sys.exit(%s())
`

// entryPoint matches a line such as "name = package.module:object.function [extra]".
var entryPoint = lazyregexp.New(`^([^\s=/#;][^=/]*?)\s*=\s*([\pL\pN_.]+)\s*:\s*([\pL\pN_.]+)`)

// writeScripts creates the console scripts of the distributions in some directories of sys.path, as an
// installer does. The directories are relative to root. An existing file in bin takes precedence.
func writeScripts(root string, directories []string, bin, python string) error {
	if err := os.MkdirAll(bin, 0o755); err != nil {
		return err
	}

	for _, directory := range directories {
		site := os.DirFS(path.Join(root, directory))
		files, _ := fs.Glob(site, "*.*-info/entry_points.txt") // the pattern is valid

		for _, file := range files {
			text, err := fs.ReadFile(site, file)
			if err != nil {
				return err
			}

			for name, script := range scriptsIn(string(text), python) {
				if err := createScript(path.Join(bin, name), script); err != nil {
					return fmt.Errorf("create the script %q of %s: %w", name, path.Dir(file), err)
				}
			}
		}
	}
	return nil
}

// scriptsIn returns the scripts that an entry_points.txt declares, by name.
func scriptsIn(entryPoints, python string) map[string]string {
	scripts := map[string]string{}
	isScript := false
	for line := range strings.Lines(entryPoints) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "[") {
			isScript = line == "[console_scripts]" || line == "[gui_scripts]"
		} else if match := entryPoint().FindStringSubmatch(line); isScript && match != nil {
			imported, _, _ := strings.Cut(match[3], ".")
			scripts[match[1]] = fmt.Sprintf(scriptText, python, match[2], imported, match[3])
		}
	}
	return scripts
}

// createScript writes an executable file, unless the name is taken.
func createScript(name, text string) error {
	_, err := os.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return os.WriteFile(name, []byte(text), 0o555)
	}
	return err
}
