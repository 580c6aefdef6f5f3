package digits

import (
	"math"
	"testing"
)

func TestSeconds(t *testing.T) {
	for seconds, want := range map[float64]string{
		math.NaN(): "0s",
		-1:         "0s",
		0.0032549:  "3.25ms",
		0.125:      "125ms",
		0.9996:     "1s",
		45.14:      "45.1s",
		59.96:      "1m0s",
		130.2:      "2m10s",
	} {
		if got := Seconds(seconds); got != want {
			t.Errorf("Seconds(%v) = %s, want %s", seconds, got, want)
		}
	}
}
