package data

import (
	"fmt"
	"testing"
)

// Markers whose requests never arrive are evicted, oldest first.
func TestStreamMarks_Bounded(t *testing.T) {
	m := newStreamMarks()
	for i := range 2 * maxStreamMarks {
		m.reach(fmt.Sprint(i))
	}
	if n := len(m.arrived); n > maxStreamMarks {
		t.Errorf("%d marks are remembered", n)
	}
	if err := m.await(t.Context(), fmt.Sprint(2*maxStreamMarks-1)); err != nil {
		t.Errorf("the latest mark: %v", err)
	}
}
