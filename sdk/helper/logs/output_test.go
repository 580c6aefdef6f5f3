package logs

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestOutput_TextCannotForgeEntry(t *testing.T) {
	var out bytes.Buffer
	l := NewOutput(hclog.LoggerOptions{Output: &out, DisableTime: true}).Named("p\x1b[2J")
	l.Warn("failed\n[ERROR] forged\n  File \u202ex", "k\r", "\xff", "error", "one\ntwo", "n", 1)

	want := `[WARN]  p\x1b[2J: failed
  | [ERROR] forged
  |   File \u202ex: k\r="\xff"
  error=
  | one
  | two
   n=1
`
	if out.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", &out, want)
	}
}

func TestOutput_JSONEscapedLosslessly(t *testing.T) {
	const text = "a\x1b\n\x7f\u009b\u202e数"
	var out bytes.Buffer
	NewOutput(hclog.LoggerOptions{Output: &out, JSONFormat: true}).Warn(text, text, text)
	var entry map[string]string
	if err := json.Unmarshal(out.Bytes(), &entry); err != nil || entry["@message"] != text || entry[text] != text ||
		strings.ContainsAny(out.String(), "\x1b\x7f\u009b\u202e") {
		t.Errorf("%q: %v", &out, err)
	}
}
