package exec

import (
	"strings"
	"testing"
)

// A program host shortens a message, and its worker does so again.
func TestFailure_TruncatedTwice(t *testing.T) {
	for _, letter := range []string{"e", "€"} {
		once := shorten(strings.Repeat(letter, (20<<20)/len(letter)))
		for _, text := range []string{once, shorten(once), shorten("wrapped: " + once + " (attempt 2)")} {
			if want := letter + " ... (4.00 MiB more)"; !strings.HasSuffix(text, want) {
				t.Errorf("message ends with %q, want %q", text[len(text)-40:], want)
			}
		}
	}
}
