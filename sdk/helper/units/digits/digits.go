// Package digits formats measurements with three significant digits.
package digits

import (
	"fmt"
	"math"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
)

// Bytes is like units.FormatBytes, which keeps Dask's two decimal places, but omits those beyond the third digit.
func Bytes(n int64) string {
	for i, unit := range []string{"PiB", "TiB", "GiB", "MiB", "kiB"} {
		switch v := float64(n) / math.Pow(1024, float64(5-i)); {
		case v >= 99.95:
			return fmt.Sprintf("%.0f %s", v, unit)
		case v >= 9.995:
			return fmt.Sprintf("%.1f %s", v, unit)
		case v >= 0.9:
			return fmt.Sprintf("%.2f %s", v, unit)
		}
	}
	return fmt.Sprintf("%d B", n)
}

// Seconds formats a measured time, such as 3.25ms, 45.1s or 2m10s. A negative time or NaN is 0s.
func Seconds(seconds float64) string {
	switch {
	case seconds >= 59.5:
		return units.FormatSeconds(min(seconds, 1e9))
	case seconds > 0:
		d := time.Duration(seconds * float64(time.Second))
		unit := time.Nanosecond
		for d >= 1000*unit {
			unit *= 10
		}
		return d.Round(unit).String()
	}
	return "0s"
}
