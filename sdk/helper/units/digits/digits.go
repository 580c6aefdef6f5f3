// Package digits formats measurements with three significant digits.
package digits

import (
	"fmt"
	"math"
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
