package config

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/sdk/helper/field"
)

// repeat formats each number below n.
func repeat(n int, format string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

func TestLimits_OversizedFiles(t *testing.T) {
	unknown := repeat(20_000, "key%d: 1\n")
	unknownJSON := repeat(20_000, "\"key%d\": 1,\n")
	var bomb strings.Builder
	bomb.WriteString("x-0: &a0 [1, 1]\n")

	for i := range 40 {
		fmt.Fprintf(&bomb, "x-%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}

	nested := func(open, inner string, depth int) string {
		return strings.Repeat(open, depth) + inner + strings.Repeat("}", depth)
	}

	long := strings.Repeat("x", 20_000)
	for name, tt := range map[string]struct {
		text, want string
		errors     int
	}{
		"deep YAML":         {"name: mine\nx-a: " + nested("{a: ", "1", 9000), ":2: values are nested more than 100 levels deep", 1},
		"deep JSON":         {"\n" + nested(`{"a": `, "1", 9000), ":2: values are nested more than 100 levels deep", 1},
		"deep with aliases": {"x-a: &a " + nested("{a: ", "1", 60) + "\nx-b: " + nested("{a: ", "*a", 60), "nested more than 100", 1},
		"cycle":             {"x-a: &a [*a]", ":1: anchor 'a' value contains itself", 1},
		"alias bomb":        {bomb.String(), "excessive aliasing", 1},
		"unknown keys":      {unknown, "19980 more errors are not shown", 21},
		"unknown JSON keys": {"{" + unknownJSON + `"name": "mine"}`, "19980 more errors are not shown", 21},
		"duplicate keys":    {strings.Repeat("name: mine\n", 1001), "980 more errors are not shown", 21},
		"both kinds":        {strings.Repeat("name: mine\n", 11) + unknown, "19990 more errors are not shown", 21},
		"deeper YAML":       {"x-a: " + nested("{a: ", "1", 20_000), ":1: values are nested more than 100", 1},
		"large file":        {"#" + strings.Repeat(" ", maxFileSize), "larger than the limit of 1 MiB", 1},
		"many values":       {"x-a: [" + strings.Repeat("a,", maxValues) + "]", "more than 100000 values", 1},
		"many JSON values":  {`{"x-a": [` + strings.Repeat("1,", maxValues) + "1]}", "more than 100000 values", 1},
		"merge bomb":        {strings.NewReplacer("[1, 1]", "{a: 1}", "[", "{<<: [", "]", "]}").Replace(bomb.String()), "excessive aliasing", 1},
		"large aliases":     {"x-a: &a " + long + "\nx-b: [" + strings.Repeat("*a,", 1000) + "]", ":2: excessive aliasing: keys and values expand to", 1},
		"long key":          {`{"` + strings.Repeat("a.", 50_000) + `": 1}`, ":1: a key is longer than the limit of 1000 bytes", 1},
		"long value":        {"name: " + long, "bytes omitted", 1},
		"long number":       {"cluster: {n-workers: " + strings.Repeat("1", 1001) + "}", "it has 1001 bytes, but the limit is 1000", 1},
		"long line":         {"name: mine\ntitle:" + long + "\nmode: auto", "bytes omitted", 1},
		"many plugins":      {"plugins:\n worker:\n" + repeat(maxNamed+1, "  p%d: {}\n"), "has 1001 entries, but the limit is 1000", 1},
		"early bad line":    {"a: 1\nb: 'c\n" + strings.Repeat("a line of the string, which has no end\n", 5000), ":2: unterminated string", 1},
	} {
		var s sample
		_, err := Load(s.keys(), Sources{Files: []string{write(t, filepath.Join(t.TempDir(), "gdask.yaml"), tt.text)}})
		if errs := Split(err); len(errs) != tt.errors || !strings.Contains(errs[len(errs)-1].Error(), tt.want) ||
			len(err.Error()) > 10_000 {
			t.Errorf("%s: got %d errors, want %d ending with %q: %.3000v", name, len(errs), tt.errors, tt.want, err)
		}
	}
}

func TestLimits_AllSources(t *testing.T) {
	deep := strings.Repeat(`{"a": `, 101) + "1" + strings.Repeat("}", 101)
	const config = "GDASK_PLUGINS__WORKER__P__CONFIG"
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.String("environ", "", "")

	if err := flags.Set("environ", deep); err != nil {
		t.Fatal(err)
	}

	daskFile := func(text string) []string { return []string{write(t, filepath.Join(t.TempDir(), "dask.yaml"), text)} }
	for _, tt := range []struct {
		sources  Sources
		fromDask bool
		want     string
	}{
		{Sources{Env: []string{config + "=" + deep}}, false, config + ": values are nested"},
		{Sources{Env: []string{config + "__A=" + strings.Repeat("[", 20_000)}}, false, "__A: values are nested"},
		{Sources{Env: []string{config + strings.Repeat("__A", 101) + "=1"}}, false, "__A: values are nested"},
		{Sources{Env: []string{config + "__" + strings.Repeat("A", 1000) + "=1"}}, false, "A: a key is longer"},
		{Sources{Flags: flags, FlagKeys: map[string]string{"environ": "cluster.environ"}}, false, "--environ: values are nested"},
		{Sources{Env: []string{"DASK_DISTRIBUTED__NANNY__ENVIRON=" + deep}}, true, "ENVIRON: values are nested"},
		{Sources{Env: []string{inheritedVariable + "=" + base64.URLEncoding.EncodeToString([]byte(deep))}}, true, "values are nested"},
		{Sources{DaskDirs: daskFile(deep)}, true, "dask.yaml:1: values are nested"},
		{
			Sources{
				DaskDirs: daskFile("distributed: {a: " + strings.Repeat("$A", 1000) + "}"),
				Env:      []string{"A=" + strings.Repeat("a", 10_000)},
			},
			true,
			"expand to",
		},
	} {
		l, err := Load(new(sample).keys(), tt.sources)
		if tt.fromDask && err == nil {
			err = l.Unused()
		} else if tt.fromDask {
			t.Errorf("Dask's configuration caused an error instead of a warning: %v", err)
		}
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("got %.500v, want %q", err, tt.want)
		}
	}
}

func TestLimits_LinearCost(t *testing.T) {
	for name, text := range map[string]func(n int) string{
		"unknown keys":   func(n int) string { return repeat(n, "key%d: 1\n") },
		"invalid values": func(n int) string { return "plugins:\n worker:\n" + repeat(n, "  p%d: {cmd: [], config: {a: 1}}\n") },
		"plugin config": func(n int) string {
			return "plugins:\n worker:\n  p:\n   config:\n" + repeat(n, "    k%d: {a: [1]}\n")
		},
		"syntax error": func(n int) string { return repeat(n, "x-%d: 1\n") + "a: b: c\n" + repeat(n, "x-a%d: 1\n") },
		"duplicates": func(n int) string {
			return repeat(n, "x-a%d-of-a-name-that-is-too-long-for-the-stack: 1\n") + strings.Repeat("name: mine\n", n)
		},
	} {
		allocations := func(n int) float64 {
			files := []string{write(t, filepath.Join(t.TempDir(), "gdask.yaml"), text(n))}
			return testing.AllocsPerRun(1, func() { _, _ = Load(new(sample).keys(), Sources{Files: files, DaskDirs: files}) })
		}
		if small, large := allocations(200), allocations(800); large > 5*small {
			t.Errorf("%s: 4 times the input takes %.1f times the allocations", name, large/small)
		}
	}
}

// A JSON file, an environment variable and the inherited configuration are parsed by
// different code. What one of them accepts must print as valid YAML.
func FuzzLoadOtherSources(f *testing.F) {
	for _, s := range []string{
		`{"cluster": {"n-workers": 2}}`, `{"a": [NaN, "\ud83d\ude00"]}`, `{"distributed": {"nanny": {"environ": {"A": null}}}}`, "&a [*a]", "A=$B ${",
	} {
		f.Add("PLUGINS__WORKER__P__CONFIG", s)
		f.Add("DISTRIBUTED__NANNY__ENVIRON", s)
	}

	f.Fuzz(func(t *testing.T, name, text string) {
		for _, sources := range []Sources{
			{Files: []string{write(t, filepath.Join(t.TempDir(), "f.json"), text)}},
			{Env: []string{"GDASK_" + name + "=" + text, "DASK_" + name + "=" + text}},
			{Env: []string{inheritedVariable + "=" + base64.URLEncoding.EncodeToString([]byte(text))}},
		} {
			l, err := Load(new(sample).keys(), sources)
			if errs := Split(err); len(errs) > field.MaxErrors+1 {
				t.Errorf("%d errors", len(errs))
			} else if err != nil {
				continue
			}

			var printed bytes.Buffer
			if err := l.Print(&printed); err != nil {
				t.Fatal(err)
			}
			if _, err := parseDocument("printed.yaml", printed.Bytes(), true); err != nil && !isLimit(err) {
				t.Errorf("%v in\n%s", err, &printed)
			}
		}
	})
}
