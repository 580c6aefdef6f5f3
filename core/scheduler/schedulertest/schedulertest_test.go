package schedulertest

import (
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/worker/options"
)

func TestApplyProfile_FollowsTheDataFile(t *testing.T) {
	t.Setenv("GDASK_TEST_TIME_SCALE", "2.5")
	testprofile.Use()

	s := scheduler.Options{RequestTimeout: time.Second}
	var w options.Options
	ApplyProfile(&s, &w)

	if s.State.WorkStealing || s.State.MemoryManager.Start {
		t.Errorf("policies are on: %+v", s.State)
	}
	for _, got := range []time.Duration{s.ConnectTimeout, s.ClientGrace, w.Tuning.PeerTimeout} {
		if got != 75*time.Second {
			t.Errorf("timeout = %v, want 75s", got)
		}
	}
	if s.RequestTimeout != time.Second {
		t.Errorf("the test's own timeout became %v", s.RequestTimeout)
	}
}
