//go:build python

package gdaskprogram_test

import "testing"

func TestAForkedChildExitsInsteadOfAnswering(t *testing.T) {
	p := start(t, "testdata/functions.py")
	for leave, want := range map[string]int{"99": 0, "sys.exit(7)": 7, "1 / 0": 1} {
		if got := of[int](p, "exit_code_of_child", leave); got != want {
			t.Errorf("%s: got %d, want exit code %d", leave, got, want)
		}
	}
	if !of[bool](p, "child_keeps_shared_memory") {
		t.Error("shared memory must count as in use exactly while a child can read it")
	}
}
