package units

import (
	"fmt"
	"strings"
)

// Count returns n followed by noun, pluralized if necessary, such as "1 worker", "2
// workers" or "2 processes".
func Count(n int, noun string) string {
	switch {
	case n == 1:
		return "1 " + noun
	case strings.HasSuffix(noun, "s"), strings.HasSuffix(noun, "tch"):
		noun += "e"
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
