package textutil

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

const ordinary = "C:\\data \"数据\" 👩\u200d👧 بيانات می\u200cخواهم נתונים e\u0301\u3000\ufffd"

func TestEscapes(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{EscapeLine(ordinary), ordinary},
		{EscapeLine("a\x1b[2J\x00\a\t\r\n\x7f\u009b\u2028\u2029\u202e\u2066\u061c\xff\xe2\x80"),
			`a\x1b[2J\x00\a\t\r\n\u007f\u009b\u2028\u2029\u202e\u2066\u061c\xff\xe2\x80`},
		{EscapeLines("a\r\n\tb\rc\n", "  | "), "a\n  | \tb\\rc"},
		{SafeSprintf("%-4s|%3d|%v|%q\n", "a", 7, errors.New("x\ny"), "\n"), `a   |  7|x\ny|"\n"` + "\n"},
		{EscapeError(fmt.Errorf("%w", errors.Join(errors.New("a\nb\r\x1b"), errors.New("c:\n  d")))), "a\n  b\\r\\x1b\nc:\n  d"},
		{MetricLabel(ordinary), ordinary},
		{MetricLabel(`"a"`), `"a"`},
		{MetricLabel("a\xff"), `"a\xff"`},
		{string(AppendPrinted(nil, "w\n: ", "\n\x1b[1;31mred\n\r10%\r20%\r\n\x1b[2J\x1b]0;t\a\tend")),
			`w\n: ` + "\n" + `w\n: ` + "\x1b[1;31mred\x1b[0m\n" + `w\n: 10%` + "\n" + `w\n: 20%` + "\n" + `w\n: \x1b[2J\x1b]0;t\a` + "\tend"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}

var (
	unsafe = regexp.MustCompile(`[\x00-\x1f\x7f-\x{9f}\x{61c}\x{200e}\x{200f}\x{2028}-\x{202e}\x{2066}-\x{2069}]`)
	colors = regexp.MustCompile(`\x1b\[[0-9;:]*m`)
)

func isSafe(s string) bool { return utf8.ValidString(s) && !unsafe.MatchString(s) }

func FuzzEscaping(f *testing.F) {
	for _, s := range []string{"", ordinary, "a\x1b]0;t\a\r\nb\t\x7f\u009b\u202e\u2028\xff", "\x1b[31mx\x1b[\x1b[m\r\n\n", `"\xff"`, "\\\u202e", "\xc2\r\x9b"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if line := EscapeLine(s); !isSafe(line) || (isSafe(s) && line != s) {
			t.Errorf("EscapeLine = %q", line)
		}
		for line := range strings.Lines("| " + EscapeLines(s, "| ")) {
			if !strings.HasPrefix(line, "| ") || !isSafe(strings.ReplaceAll(strings.TrimSuffix(line, "\n"), "\t", "")) {
				t.Errorf("EscapeLines has %q", line)
			}
		}

		printed := AppendPrinted(nil, "w: ", s)
		for line := range strings.Lines(colors.ReplaceAllString(string(printed), "")) {
			if !strings.HasPrefix(line, "w: ") || !isSafe(strings.ReplaceAll(strings.TrimSuffix(line, "\n"), "\t", "")) {
				t.Errorf("AppendPrinted has %q", line)
			}
		}
		if again := AppendPrinted(nil, "", string(printed)); !bytes.Equal(again, printed) { // output passes through several processes
			t.Errorf("AppendPrinted changed %q to %q", printed, again)
		}

		label := MetricLabel(s)
		if !isSafe(label) || (label != s && (label != strconv.Quote(s) || MetricLabel(label) == label)) {
			t.Errorf("MetricLabel = %q, and its label is %q", label, MetricLabel(label))
		}

		var encoded bytes.Buffer
		var decoded string
		err := errors.Join(json.NewEncoder(NewSafeWriter(&encoded)).Encode(s), json.Unmarshal(encoded.Bytes(), &decoded))
		if err != nil || decoded != string([]rune(s)) || !isSafe(strings.TrimSuffix(encoded.String(), "\n")) {
			t.Errorf("JSON %q decodes to %q, %v", &encoded, decoded, err)
		}
	})
}
