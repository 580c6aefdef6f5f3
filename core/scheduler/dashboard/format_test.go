package dashboard

import (
	"math"
	"testing"
)

func TestPages_RoundNumbers(t *testing.T) {
	for s, want := range map[float64]string{
		8.4763254: "8.48s",
		0.2825414: "283ms",
		0.000089:  "89µs",
		0:         "0s",
		7:         "7s",
		90.0004:   "1m30s",
	} {
		if got := formatSeconds(s); got != want {
			t.Errorf("%g s is shown as %s, want %s", s, got, want)
		}
	}

	if got := formatPriority([3]float64{math.Copysign(0, -1), 2, -0.5}); got != "0, 2, -0.5" {
		t.Errorf("priority %s", got)
	}
}
