package batches

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/batch"
)

func TestRetryFlags_NameExceededLimits(t *testing.T) {
	failures := []*cause{{Status: batch.OutOfTime}, {Status: "exit code 1"}, {Status: batch.OutOfMemory}}
	if got := retryFlags(failures); got != " --memory SIZE --time-limit DURATION" {
		t.Errorf("got %q", got)
	}
}
