package config

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestOversizedFilesGetShortErrors(t *testing.T) {
	var unknown, unknownJSON, bomb strings.Builder
	for i := range 20_000 {
		fmt.Fprintf(&unknown, "key%d: 1\n", i)
		fmt.Fprintf(&unknownJSON, "\"key%d\": 1,\n", i)
	}
	bomb.WriteString("x-0: &a0 [1, 1]\n")
	for i := range 40 {
		fmt.Fprintf(&bomb, "x-%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	nested := func(open, inner string, depth int) string {
		return strings.Repeat(open, depth) + inner + strings.Repeat("}", depth)
	}
	for name, tt := range map[string]struct {
		text, want string
		errors     int
	}{
		"deep YAML":         {"name: mine\nx-a: " + nested("{a: ", "1", 9000), ":2: values are nested more than 100 levels deep", 1},
		"deep JSON":         {"\n" + nested(`{"a": `, "1", 9000), ":2: values are nested more than 100 levels deep", 1},
		"deep with aliases": {"x-a: &a " + nested("{a: ", "1", 60) + "\nx-b: " + nested("{a: ", "*a", 60), "nested more than 100", 1},
		"cycle":             {"x-a: &a [*a]", ":1: anchor 'a' value contains itself", 1},
		"alias bomb":        {bomb.String(), "excessive aliasing", 1},
		"unknown keys":      {unknown.String(), ":21: key20 and 19979 more keys are also unknown", 21},
		"unknown JSON keys": {"{" + unknownJSON.String() + `"name": "mine"}`, ":21: key20 and 19979 more keys are also unknown", 21},
		"duplicate keys":    {strings.Repeat("name: mine\n", 1001), "900 more errors are not shown", 101},
	} {
		var s sample
		_, err := Load(s.keys(), Sources{Files: []string{write(t, filepath.Join(t.TempDir(), "gdask.yaml"), tt.text)}})
		if errs := Split(err); len(errs) != tt.errors || !strings.Contains(errs[len(errs)-1].Error(), tt.want) {
			t.Errorf("%s: got %d errors, want %d ending with %q: %.3000v", name, len(errs), tt.errors, tt.want, err)
		}
	}
}
