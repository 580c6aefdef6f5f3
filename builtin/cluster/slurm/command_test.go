package slurm

import (
	"strings"
	"testing"
)

func TestHintFor_SubmitLimit(t *testing.T) {
	hint := hintFor("AssocMaxSubmitJobLimit; job submit limit, user's size and/or time limits")
	if !strings.Contains(hint, "wait for other jobs") {
		t.Errorf("got %q", hint)
	}
}
