package settings

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v4"

	"github.com/gdask/gdask/core/config"
)

const exampleSchema = "../../../examples/gdask.schema.json"

// readSchema returns the schema that the command prints.
func readSchema(t *testing.T, installed ...PluginSchema) (*jsonschema.Schema, map[string]any) {
	t.Helper()

	text, err := Schema(installed...)
	if err != nil {
		t.Fatal(err)
	}

	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}

	c := jsonschema.NewCompiler()
	if err := c.AddResource("urn:gdask:schema", document); err != nil {
		t.Fatal(err)
	}

	s, err := c.Compile("urn:gdask:schema")
	if err != nil {
		t.Fatal(err)
	}
	return s, document.(map[string]any)
}

// valid validates a YAML file against the schema.
func valid(t *testing.T, s *jsonschema.Schema, text string) error {
	t.Helper()
	var v any
	if err := yaml.Unmarshal([]byte(text), &v); err != nil {
		t.Fatal(err)
	}
	return s.Validate(withoutInfinity(v))
}

// withoutInfinity replaces infinite numbers with strings, because JSON cannot represent them.
func withoutInfinity(v any) any {
	switch x := v.(type) {
	case map[string]any:
		for name := range x {
			x[name] = withoutInfinity(x[name])
		}
	case float64:
		if math.IsInf(x, 1) {
			return "inf"
		}
	}
	return v
}

func TestSchema_ExampleUpToDate(t *testing.T) {
	text, err := Schema()
	if err != nil {
		t.Fatal(err)
	}

	have, err := os.ReadFile(exampleSchema)
	if err != nil || !bytes.Equal(have, text) {
		t.Errorf("%s is not what the keys say (%v); run `go run ./cmd/gdask config schema > examples/gdask.schema.json`",
			exampleSchema, err)
	}
}

func TestSchema_AcceptsDefaultsAndExamples(t *testing.T) {
	s, _ := readSchema(t)
	defaults, err := configured(t, "")
	if err != nil {
		t.Fatal(err)
	}

	var out bytes.Buffer
	if err := defaults.Print(&out); err != nil {
		t.Fatal(err)
	}
	if err := valid(t, s, out.String()); err != nil {
		t.Errorf("defaults: %v", err)
	}

	files, err := filepath.Glob("../../../examples/*.yaml")
	if err != nil || len(files) < 2 {
		t.Fatalf("examples: %v, %v", files, err)
	}

	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := valid(t, s, string(text)); err != nil {
			t.Errorf("%s: %v", file, err)
		}
		if !strings.HasPrefix(string(text), "# yaml-language-server: $schema=gdask.schema.json\n") {
			t.Errorf("%s does not begin with the comment by which editors find the schema", file)
		}
	}
}

func TestSchema_RejectsInvalid(t *testing.T) {
	s, _ := readSchema(t)
	for _, text := range []string{
		"zzz: 1", "cluster: {n-wrokers: 1}", "cluster: {n-workers: -1}", "cluster: {n-workers: many}", "cluster: 3",
		"log-level: wran", "cluster: {adapt: 1-10}",
		"pools: {gpu: {manger: local}}", "pools: {gpu: {resources: {GPU: many}}}",
		"distributed: {scheduler: {idle-timeout: 5 moons}}", "cluster: {processes: 1}",
		"plugins: {worker: {a: {checksum: abc}}}", "plugins: {worker: {a: {run: process}}}",
		"distributed: {adaptive: {wait-count: 0}}",
		"distributed: {worker: {memory: {max-spill: 2 XB}}}",
	} {
		if valid(t, s, text) == nil {
			t.Errorf("%s is accepted", text)
		}
	}

	for _, text := range []string{"cluster: {n_workers: 1, threads_per-worker: 2}", "cluster: {adapt: '1:10'}",
		"cluster:", "pools: {gpu: }", "plugins: {worker: {a: {config: {x: [1]}}}}"} {
		if err := valid(t, s, text); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestSchema_MatchesLoader tries values of every type on each key. An editor must
// not flag a value that works.
func TestSchema_MatchesLoader(t *testing.T) {
	s, document := readSchema(t)
	values := []string{
		"null", "true", "'no'", "0", "7", "0.5", "'3'", "2GiB", "1h 30m", "1h30m", "90 Seconds", "5 MB", "inf", "auto",
		"tcp", "/x", "[a, b]", "{A: 1}", "{A: 2s}", "1:3", "''", "1.2", "debug",
	}

	for _, value := range values {
		var lines []string
		var add func(indent string, schema map[string]any)
		add = func(indent string, schema map[string]any) {
			if below, ok := schema["additionalProperties"].(map[string]any); ok && below["properties"] != nil {
				lines = append(lines, indent+"some:")
				add(indent+"  ", below)
			}

			properties, _ := schema["properties"].(map[string]any)
			for name, p := range properties {
				if below := p.(map[string]any); below["properties"] != nil || below["description"] == nil ||
					strings.Contains(fmt.Sprint(below["additionalProperties"]), "properties") {
					lines = append(lines, indent+name+":")
					add(indent+"  ", below)
				} else {
					lines = append(lines, indent+name+": "+value)
				}
			}
		}

		add("", document)
		if len(lines) < 150 {
			t.Fatalf("only %d lines", len(lines))
		}

		for more := true; more; { // only the first errors are reported
			file := write(t, "c.yaml", strings.Join(lines, "\n"))
			_, err := config.Load(newSettings().keys(), config.Sources{Files: []string{file}})
			if err == nil {
				break
			}

			for configErr := range strings.Lines(err.Error()) {
				more = strings.Contains(configErr, "not shown; fix these first")
				if more {
					break
				}

				var line int
				if _, err := fmt.Sscanf(strings.TrimPrefix(configErr, file), ":%d:", &line); err != nil {
					t.Fatalf("%s has no line: %v", configErr, err)
				}
				lines[line-1] = ""
			}
		}

		if err := valid(t, s, strings.Join(lines, "\n")); err != nil {
			t.Errorf("what is read with the value %s is not accepted: %v", value, err)
		}
	}
}
