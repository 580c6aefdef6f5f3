package define

import (
	"os"
	"path/filepath"
	"testing"
)

func TestDefine_WrapperOfParallelKeepsLists(t *testing.T) {
	for script, tasks := range map[string]int{
		`exec parallel -j4 "$@"`: 1,
		`parallel gzip ::: "$@"`: 2,
		`ls | parallel cmp "$@"`: 2,
		`# parallel "$@"`:        2,
		`sort --parallel 4 "$@"`: 2,
		`gzip "$@"`:              2,
	} {
		in := Input{Dir: t.TempDir()}
		if err := os.WriteFile(filepath.Join(in.Dir, "run"), []byte("#!/bin/sh\n"+script+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}

		d, err := defineIn(in, "", "./run", ":::", "a", "b")
		if err != nil || d.Tasks != tasks {
			t.Errorf("%s: got %s, want %d tasks", script, outcome(d, err), tasks)
		}
	}
}
