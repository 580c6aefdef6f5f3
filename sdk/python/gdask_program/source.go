// Package gdaskprogram builds programs whose functions are written in Python. It embeds
// the source of the Python package gdask_program, which runs those functions on workers.
package gdaskprogram

import (
	"archive/zip"
	"bytes"
	"embed"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// Name is the name of the Python package.
const Name = "gdask_program"

// defaultInterpreter runs programs that do not specify an interpreter. The worker can
// override it; see start.
const defaultInterpreter = "/usr/bin/env python3"

// OldestPython is the minimum Python version that can run programs.
const OldestPython = "3.8"

// start is the preamble of programs that do not specify an interpreter. Both it and the
// output of check must parse in Python 2 and early versions of Python 3.
const start = `import os, sys
python = os.environ.pop("GDASK_PYTHON", "")
if python and python != sys.executable:
    try:
        os.execvp(python, [python] + sys.argv)
    except OSError as e:
        sys.exit("failed to start GDASK_PYTHON=%s: %s" % (python, e.strerror))
`

// check returns Python code that exits if the interpreter is too old to parse the rest of
// the program.
func check() string {
	return fmt.Sprintf(`import sys
if sys.version_info < (%s):
    sys.exit("Python functions require Python %s or newer, but %%s is %%d.%%d; "
             "set GDASK_PYTHON to a newer interpreter on the worker's machine"
             %% ((sys.executable,) + sys.version_info[:2]))
`, strings.ReplaceAll(OldestPython, ".", ", "), OldestPython)
}

// maxInterpreter is the longest interpreter line that every system supports.
const maxInterpreter = 125

// Source holds the files of the Python package.
//
//go:embed *.py
var Source embed.FS

// moduleName matches importable Python module names.
var moduleName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*$`)

// Executable returns a Python zip application: a single executable file that contains
// everything except third-party libraries. The files map holds its modules by path, such
// as stats/tables.py. Tasks can call the functions of the module named by main, which is
// a file name without ".py". The output is deterministic, so the same arguments always
// yield the same program hash.
//
// The interpreter is the text after "#!" in the first line. If it is empty, the program
// uses the GDASK_PYTHON environment variable at startup, or else python3 from PATH.
func Executable(interpreter, main string, files map[string][]byte) ([]byte, error) {
	begin := ""
	if interpreter == "" {
		interpreter, begin = defaultInterpreter, start
	}
	if len(interpreter) > maxInterpreter || strings.ContainsAny(interpreter, "\r\n") {
		return nil, fmt.Errorf("python: invalid interpreter %q: must be a single line of at most %d bytes", interpreter, maxInterpreter)
	}
	if !moduleName().MatchString(main) {
		return nil, fmt.Errorf("python: cannot import %s.py: file name must contain only letters, digits and underscores", main)
	}
	all := map[string][]byte{"__main__.py": fmt.Appendf(nil, "%s%sfrom %s import main\n\nmain(%q)\n", begin, check(), Name, main)}
	for name, text := range files {
		if _, taken := all[name]; taken || !fs.ValidPath(name) || strings.HasPrefix(name, Name+"/") || name == Name+".py" {
			return nil, fmt.Errorf("python: file name %s is reserved or invalid; rename the file", name)
		}
		all[name] = text
	}
	own, err := fs.Glob(Source, "*.py")
	if err != nil {
		return nil, err
	}
	for _, name := range own {
		if all[path.Join(Name, name)], err = Source.ReadFile(name); err != nil {
			return nil, err
		}
	}
	return archive("#!"+interpreter+"\n", all)
}

// archive returns a zip archive preceded by the line first. Files are stored uncompressed
// for faster startup.
func archive(first string, files map[string][]byte) ([]byte, error) {
	var names []string
	for name := range files {
		names = append(names, name)
	}
	slices.Sort(names)
	var out bytes.Buffer
	out.WriteString(first)
	w := zip.NewWriter(&out)
	w.SetOffset(int64(len(first)))
	for _, name := range names {
		f, err := w.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Store})
		if err == nil {
			_, err = f.Write(files[name])
		}
		if err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return out.Bytes(), err
}
