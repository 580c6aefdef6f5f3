package environment

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// VariablesFile is the file in the code directory that has [Spec].Variables as JSON. The values are
// in a layer because manifests are displayed.
const VariablesFile = ".gdask/variables.json"

// maxVariablesSize limits names and values together. Linux starts no process with a variable of 128 KiB.
const maxVariablesSize = 64 << 10

var (
	variableName = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_]*$`)

	// reservedName matches the variables with which a worker selects its Python and configures the process.
	reservedName = lazyregexp.New(`^(GDASK_.*|DASK_INTERNAL_.*|PATH|PWD|VIRTUAL_ENV|CONDA_PREFIX|` +
		`PYTHON(PATH|HOME|EXECUTABLE|PLATLIBDIR|USERBASE|NOUSERSITE|PYCACHEPREFIX))$`)
)

// variablesFile validates the spec's variables, and returns their names and their file. Its errors have no values.
func (s *Spec) variablesFile() (names []string, f file, err error) {
	const fix = "remove it from variables under [tool.gdask] in pyproject.toml"

	names = slices.Sorted(maps.Keys(s.Variables))
	size := 0
	for _, name := range names {
		value := ""
		if s.Variables[name] != nil {
			value = *s.Variables[name]
		}
		size += len(name) + len(value)

		switch {
		case !variableName().MatchString(name):
			before, _, _ := strings.Cut(name, "=") // the rest is probably a value
			return nil, f, fmt.Errorf("the entry %.80q is not only the name of an environment variable; correct it, or %s", before, fix)
		case reservedName().MatchString(name):
			return nil, f, fmt.Errorf("the environment variable %s cannot be sent, because workers need their own; %s", name, fix)
		case strings.ContainsAny(value, "\x00\uFFFD"):
			return nil, f, fmt.Errorf("the environment variable %s cannot be sent, because it is not UTF-8 text; %s", name, fix)
		case size > maxVariablesSize:
			return nil, f, fmt.Errorf("with %s, the environment variables have %d bytes, and the limit is %d; %s",
				name, size, maxVariablesSize, fix)
		}
	}

	content, _ := json.Marshal(s.Variables) // cannot fail for strings
	return names, file{name: VariablesFile, content: string(content), size: int64(len(content)), version: string(content)}, nil
}
