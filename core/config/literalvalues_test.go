package config

import (
	"bytes"
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// texts lists strings that YAML parsers read as other types.
var texts = []string{
	"3.10", "007", "0123", "0x1F", "0o17", "0b11", "1e3", "1_000", "+5", "-0", ".5", "5.", "12:30:45", "1:30", "2026-12-24", "2026-12-24T10:00:00Z",
	"true", "True", "FALSE", "yes", "No", "on", "OFF", "y", "n", ".inf", "-.Inf", ".NaN",
	"123456789012345678901234567890", "1E400", "0.1000", "6.02e23", "=", "<<", "-", "a=b",
}

// notPlain lists strings that are YAML syntax and must be quoted.
var notPlain = map[string]bool{"<<": true, "-": true, "": true}

// TestLoad_PreservesStrings compares files, environment variables and flags.
func TestLoad_PreservesStrings(t *testing.T) {
	for _, text := range append(texts, "null", "Null", "~", "none", "None", "NONE", "") {
		quoted, err := json.Marshal(text)
		if err != nil {
			t.Fatal(err)
		}

		for source, s := range map[string]Sources{
			"YAML": {Files: []string{write(t, t.TempDir()+"/c.yaml",
				"cluster:\n  environ:\n    A: "+text+"\n")}},
			"YAML with quotes": {Files: []string{write(t, t.TempDir()+"/c.yaml",
				"cluster:\n  environ:\n    A: "+string(quoted)+"\n")}},
			"JSON": {Files: []string{write(t, t.TempDir()+"/c.json",
				`{"cluster": {"environ": {"A": `+string(quoted)+`}}}`)}},
			"a variable":            {Env: []string{"GDASK_CLUSTER__ENVIRON__A=" + text}},
			"a variable of Dask's":  {Env: []string{"DASK_DISTRIBUTED__NANNY__ENVIRON__A=" + text}},
			"a variable with pairs": {Env: []string{"GDASK_CLUSTER__ENVIRON=A=" + text}},
		} {
			if source == "YAML" && notPlain[text] {
				continue
			}

			got, l := load(t, s)
			value := got.environ["A"]
			if source == "a variable of Dask's" {
				value = got.nannyEnviron["A"]
			}
			if value != text {
				t.Errorf("%q in %s is %q", text, source, value)
			}

			var printed bytes.Buffer
			if err := l.Print(&printed); err != nil {
				t.Fatal(err)
			}

			again, _ := load(t, Sources{Files: []string{write(t, t.TempDir()+"/again.yaml", printed.String())}})
			if !maps.Equal(again.environ, got.environ) || !maps.Equal(again.nannyEnviron, got.nannyEnviron) {
				t.Errorf("%q in %s is printed as\n%s", text, source, &printed)
			}
		}
	}
}

// TestLoad_PreservesClusterNames covers a dedicated string key, where null and ~ mean None.
func TestLoad_PreservesClusterNames(t *testing.T) {
	for _, text := range append(texts, "none", "None", "[a]", "{scheme}://{host}") {
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		flags.String("title", "", "")
		if err := flags.Set("title", text); err != nil {
			t.Fatal(err)
		}

		sources := map[string]Sources{
			"a variable": {Env: []string{"GDASK_TITLE=" + text}},
			"a flag":     {Flags: flags, FlagKeys: map[string]string{"title": "title"}},
		}
		if !strings.ContainsAny(text, "[{") && !notPlain[text] {
			sources["a file"] = Sources{Files: []string{write(t, t.TempDir()+"/c.yaml", "title: "+text)}}
		}

		for source, s := range sources {
			if got, _ := load(t, s); got.title != text {
				t.Errorf("%q in %s is %q", text, source, got.title)
			}
		}
	}
}

// TestLoad_NoneInAllSources uses keys for which None differs from an absent value.
func TestLoad_NoneInAllSources(t *testing.T) {
	for _, word := range []string{"null", "~", "None", "none"} {
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		flags.String("limit", "", "")
		if err := flags.Set("limit", word); err != nil {
			t.Fatal(err)
		}

		below := write(t, t.TempDir()+"/below.yaml", "cluster: {limit: 3GiB}\ndistributed: {worker: {memory: {target: 0.3}}}\n")
		for source, s := range map[string]Sources{
			"a file":     {Files: []string{below, write(t, t.TempDir()+"/c.yaml", "cluster: {limit: "+word+"}")}},
			"a variable": {Files: []string{below}, Env: []string{"GDASK_CLUSTER__LIMIT=" + word}},
			"a flag":     {Files: []string{below}, Flags: flags, FlagKeys: map[string]string{"limit": "cluster.limit"}},
		} {
			if got, _ := load(t, s); got.limit != 0 || got.target != 0.3 {
				t.Errorf("%s in %s is %+v", word, source, got)
			}
		}

		if got, _ := load(t, Sources{Env: []string{"GDASK_MODE=" + word}}); got.mode != map[bool]string{true: "none", false: "auto"}[word == "none"] {
			t.Errorf("%s, where none is a word of the key, is %q", word, got.mode)
		}
	}

	below := write(t, t.TempDir()+"/below.yaml", "cluster: {limit: 3GiB}")
	for _, s := range []Sources{
		{Files: []string{below}, Env: []string{"GDASK_CLUSTER__LIMIT="}},
		{Files: []string{below, write(t, t.TempDir()+"/c.yaml", "cluster:\n  limit:\n")}},
	} {
		if got, _ := load(t, s); got.limit != 3<<30 {
			t.Errorf("where nothing is written, the limit is %d", got.limit)
		}
	}
}

func TestEnvVars_PreserveNameCase(t *testing.T) {
	got, _ := load(t, Sources{Env: []string{
		"GDASK_CLUSTER__ENVIRON__OMP_NUM_THREADS=4", "GDASK_CLUSTER__ENVIRON__http_proxy=x", "GDASK_CLUSTER__ENVIRON__MY__NAME=y",
		"GDASK_PLUGINS__WORKER__MINE__CONFIG__MODEL_SIZE=small", "GDASK_PLUGINS__WORKER__MINE__CONFIG__GPU__COUNT=2",
	}})
	if e := got.environ; e["OMP_NUM_THREADS"] != "4" || e["http_proxy"] != "x" || e["MY__NAME"] != "y" || len(e) != 4 {
		t.Errorf("%v", e)
	}

	config, err := json.Marshal(got.plugins["mine"].config)
	if err != nil || string(config) != `{"gpu":{"count":2},"model_size":"small"}` {
		t.Errorf("%s, %v", config, err)
	}
}
