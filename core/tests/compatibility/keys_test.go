//go:build compatible

package compatibility_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// schema is the JSON Schema that gdask prints for its config files.
type schema struct {
	Type                 any
	Default              any
	Enum                 []any
	Properties           map[string]schema
	AdditionalProperties json.RawMessage
}

// leaves calls f with the path of each leaf key. User-chosen names appear in the path as "any".
func (s schema) leaves(path string, f func(path string, s schema)) {
	var below schema
	_ = json.Unmarshal(s.AdditionalProperties, &below) // false if no additional keys are allowed
	if below.Properties != nil {
		below.leaves(join(path, "any"), f)
	}

	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		s.Properties[name].leaves(join(path, name), f)
	}

	if s.Properties == nil && below.Properties == nil {
		f(path, s)
	}
}

func join(path, name string) string { return strings.TrimPrefix(path+"."+name, ".") }

// configKeys lists the config keys with their types and defaults, and how each key is
// printed after being set to various kinds of values.
func configKeys(t *testing.T, tree string) list {
	t.Helper()

	binary := listingBinary(t, tree)
	l := list{}
	var root schema
	if err := json.Unmarshal(run(t, t.TempDir(), privateEnv(t), binary, "config", "schema"), &root); err != nil {
		t.Fatal(err)
	}

	var paths []string
	root.leaves("", func(path string, s schema) {
		if path != "cluster.interface" { // mutually exclusive with cluster.host
			paths = append(paths, path)
		}
		l[path] = fmt.Sprintf("%s, default %s", asJSON(t, s.Type), asJSON(t, s.Default))
		for _, v := range s.Enum {
			l[path+" "+asJSON(t, v)] = "is one of the values"
		}
	})

	for _, value := range []string{
		"null", "true", "'no'", "0", "7", "0.5", "'3'", "2GiB", "1h 30m", "1h30m", "90 Seconds", "5 MB",
		"inf", "auto", "tcp", "/x", "[a, b]", `{"A":1}`, `{"A":2s}`, "1:3", "1.2", "debug",
	} {
		for path, printed := range accepted(t, binary, paths, value) {
			l[path+" "+value] = "is " + printed
		}
	}

	return l
}

func asJSON(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var errorLine = regexp.MustCompile(`keys\.yaml:(\d+):`)

// accepted sets every key to value, drops the keys that reject it, and returns the
// resulting values of the rest.
func accepted(t *testing.T, binary string, paths []string, value string) map[string]string {
	t.Helper()

	file := filepath.Join(t.TempDir(), "keys.yaml")
	for paths = slices.Clone(paths); ; {
		text, pathOf := yamlFile(paths, value)
		writeFile(t, file, text)

		out, err := tryRun(t.Context(), "", privateEnv(t), binary, "--config", file, "config", "print")
		if err == nil {
			// Relative paths are resolved against the file's directory, which differs between runs.
			return valuesOf(t, []byte(strings.ReplaceAll(string(out), filepath.Dir(file), "DIRECTORY")), paths)
		}

		before := len(paths)
		for _, m := range errorLine.FindAllStringSubmatch(err.Error(), -1) {
			line, _ := strconv.Atoi(m[1]) // the pattern matches only digits
			paths = slices.DeleteFunc(paths, func(p string) bool { return p == pathOf[line] })
		}
		if len(paths) == before {
			t.Fatalf("with the value %s: %v", value, err)
		}
	}
}

// yamlFile returns a YAML document that sets every key to value, and a map from line
// number to key.
func yamlFile(paths []string, value string) (text string, pathOf map[int]string) {
	var b strings.Builder
	var last []string
	pathOf = map[int]string{}

	line := 0
	for _, path := range paths {
		parts := strings.Split(path, ".")
		same := 0
		for same < min(len(last), len(parts)) && last[same] == parts[same] {
			same++
		}

		for depth := same; depth < len(parts); depth++ {
			line++
			fmt.Fprintf(&b, "%s%s:", strings.Repeat("  ", depth), parts[depth])
			if depth == len(parts)-1 {
				b.WriteString(" " + value)
				pathOf[line] = path
			}
			b.WriteString("\n")
		}

		last = parts
	}

	return b.String(), pathOf
}

func valuesOf(t *testing.T, printed []byte, paths []string) map[string]string {
	t.Helper()

	var all any
	if err := yaml.Unmarshal(printed, &all); err != nil {
		t.Fatal(err)
	}

	values := map[string]string{}
	for _, path := range paths {
		v := all
		for name := range strings.SplitSeq(path, ".") {
			below, _ := v.(map[string]any)
			v = below[name]
		}
		values[path] = strings.TrimSpace(fmt.Sprint(v))
	}

	return values
}
