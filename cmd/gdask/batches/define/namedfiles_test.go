package define

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestDefine_RecordsOnlyScripts(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{
		"run":       "#!/bin/sh\n# see plot.py\n. $(dirname $0)/lib.sh\npython -m train data.txt >>log\n",
		"lib.sh":    "n=$SLURM_ARRAY_TASK_COUNT\n",
		"train.py":  "import os, util\nfrom model import fit\n",
		"model.py":  "from . import (\n  layers,\n)\n",
		"util.py":   "x = 3\n",
		"layers.py": "x = 4\n",
		"writer":    "#!/bin/sh\necho see plot.py\ndate >>lib.sh\n",
		"plot.py":   "x = 2\n",
		"generator": "#!/bin/sh\necho $1 >>plot.py; python plot.py\n",
		"plain":     "echo\n",
		"program":   "\x7fELF\x00",
		"data.txt":  "1\n",
		"log":       "started\n",
		"large.sh":  strings.Repeat("echo\n", 100_000),
		"other.csv": "a\n",
	})

	for command, want := range map[string]string{
		"./run data.txt":      "layers.py lib.sh model.py run train.py util.py",
		"./writer":            "writer",
		"./generator":         "generator",
		"grep -c x plot.py":   "",
		"tool -s plot.py":     "plot.py",
		"jq . data.txt":       "",
		"date > plot.py":      "",
		"sh plain other.csv":  "plain",
		"./program plain log": "",
		"bash large.sh":       "large.sh",
	} {
		d, err := defineIn(Input{Dir: dir}, "--array 1-2", strings.Fields(command)...)
		if err != nil {
			t.Fatal(err)
		}

		var names []string
		for _, path := range slices.Sorted(maps.Keys(d.Request.Scripts)) {
			names = append(names, filepath.Base(path))
		}
		expect(t, command, strings.Join(names, " "), want)
		if usesCount := slices.Equal(d.Request.ArraySize, []string{"SLURM_ARRAY_TASK_COUNT"}); usesCount != strings.Contains(want, "lib.sh") {
			t.Errorf("%s: got %q", command, d.Request.ArraySize)
		}
	}
}

func TestDefine_FingerprintTellsSweepFromDuplicate(t *testing.T) {
	dir := t.TempDir()
	fingerprint := func(flags, variable, script, settings string) string {
		writeFiles(t, dir, map[string]string{"job.sh": script, "settings": settings})
		d, err := defineIn(Input{Dir: dir, Environ: []string{variable}}, flags, "sh", "job.sh", "settings")
		if err != nil {
			t.Fatal(err)
		}
		return d.Request.Fingerprint
	}

	first := fingerprint("--array 1", "SSH_TTY=1", "a", "b")
	if fingerprint("--array 1 --retries 2", "SSH_TTY=2", "a", "b") != first {
		t.Error("another terminal makes another batch")
	}

	for _, c := range [][4]string{
		{"--array 2", "SSH_TTY=1", "a", "b"},
		{"--array 1 --threads 2", "SSH_TTY=1", "a", "b"},
		{"--array 1", "SEED=1", "a", "b"},
		{"--array 1", "CUDA_VISIBLE_DEVICES=1", "a", "b"},
		{"--array 1", "SSH_TTY=1", "c", "b"},
		{"--array 1", "SSH_TTY=1", "a", "c"},
	} {
		if fingerprint(c[0], c[1], c[2], c[3]) == first {
			t.Errorf("%q counts as a duplicate", c)
		}
	}
}

func TestCurrentScripts_TakesFunctionsOnlyFromGivenEnvironment(t *testing.T) {
	scripts := func(function string) map[string]string {
		d, err := defineIn(Input{Environ: []string{function}}, "--shell", "f")
		if err != nil {
			t.Fatal(err)
		}
		return d.Request.Scripts
	}

	const edited = "BASH_FUNC_f%%=() { b; }"
	before := scripts("BASH_FUNC_f%%=() { a; }")
	after := scripts(edited)
	if maps.Equal(before, after) || !maps.Equal(CurrentScripts(before, "", nil), before) || !maps.Equal(CurrentScripts(before, "", []string{edited}), after) {
		t.Errorf("got %v, and after the edit %v", before, after)
	}
}

func TestDefine_FingerprintCoversStdin(t *testing.T) {
	dir := t.TempDir()
	seen := map[string]bool{}
	for _, input := range []string{"1", "2", "1"} {
		writeFiles(t, dir, map[string]string{"input": input})
		d, err := defineIn(Input{Dir: dir}, "--stdin input", "cat")
		if err != nil {
			t.Fatal(err)
		}
		seen[d.Request.Fingerprint] = true
	}

	if len(seen) != 2 {
		t.Errorf("got %d fingerprints for two inputs", len(seen))
	}
}
