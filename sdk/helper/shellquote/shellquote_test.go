package shellquote

import (
	"os/exec"
	"strings"
	"testing"
)

func TestQuote_RoundTripsThroughShell(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a shell")
	}

	texts := []string{"", "it's $HOME `id`", "a\n\n", "\\\n", "é\xff\xc3'", "{a,b}", "a=~/b", "if"}
	for b := 1; b < 256; b++ {
		char := string([]byte{byte(b)})
		texts = append(texts, char, "a"+char+"b", char+"'"+char)
	}

	var quoted []string
	for _, text := range texts {
		quoted = append(quoted, Quote(text))
	}

	for name, line := range map[string]string{"Quote": strings.Join(quoted, " "), "Join": Join(texts)} {
		out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\000' `+line).Output()
		if want := strings.Join(texts, "\x00") + "\x00"; err != nil || string(out) != want {
			t.Errorf("%s: the shell read %q, want %q: %v", name, out, want, err)
		}
	}
}

func TestJoin_KeepsReleasedSpelling(t *testing.T) {
	got := Join([]string{"--time=1:00", "", "it's $5", "a\nb"})
	if want := `--time=1:00 '' 'it'\''s $5' ` + "'a\nb'"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
