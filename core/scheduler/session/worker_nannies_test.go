package session

import (
	"slices"
	"testing"
	"time"
)

func TestNannies_ForgottenWithoutWorker(t *testing.T) {
	h := newHarness(t, Config{})
	h.AddNanny("early", "", true, false)
	h.run(startingNannyTimeout)
	h.AddNanny("late", "", true, false)
	h.run(time.Second)

	if got := h.NanniesWithoutWorker(true); !slices.Equal(got, []string{"late"}) {
		t.Errorf("got %v, want only the late one", got)
	}
}
