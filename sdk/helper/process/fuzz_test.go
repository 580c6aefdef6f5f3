package process

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func FuzzExecutableHeader(f *testing.F) {
	f.Add([]byte("\x7fELF\x02\x01\x01" + strings.Repeat("\x00", 9) + "\x02\x00\x3e\x00\x01" + strings.Repeat("\x00", 43)))
	f.Add([]byte("\xca\xfe\xba\xbe\x00\x00\x00\x02"))
	f.Add([]byte("MZ" + strings.Repeat("\x00", 58) + "\xff\xff\xff\xff"))
	f.Add([]byte("text\xe2\x82"))

	f.Fuzz(func(t *testing.T, head []byte) {
		system, machine, ok := binaryPlatform(head)
		if ok && (system == "" || machine == "" || len(binaryProblem(bytes.NewReader(head), system, machine)) > 2*headLength) {
			t.Errorf("built for %q/%q", system, machine)
		}
		if isText(head) && bytes.IndexByte(head[:max(len(head)-8, 0)], 0) >= 0 {
			t.Errorf("%q is taken for text", head)
		}
	})
}

// Whatever a plugin or a Python process writes, its exit report stays small, and plain text is not lost.
func FuzzOutput(f *testing.F) {
	f.Add("Traceback (most recent call last):\r\n  File \"é.py\"\n", uint16(100))
	f.Add(`{"@level":"warn","@message":"m","a":[1]}`+"\npanic: x\n", uint16(100))
	f.Add("€", uint16(50_000))

	f.Fuzz(func(t *testing.T, part string, count uint16) {
		part = part[:min(len(part), 100)]
		text := strings.Repeat(part, min(int(count), 3*maxLine/(len(part)+1)))
		var printed []string
		o := &output{logger: hclog.NewNullLogger(), print: func(lines []string) { printed = append(printed, lines...) }}

		o.read(strings.NewReader(text))
		if tail := o.tail(); len(strings.Join(tail, "")) > maxLastLines*maxLastLineLength {
			t.Errorf("%d lines are retained", len(tail))
		}
		if !strings.Contains(text, "{") && strings.Join(printed, "") != strings.ReplaceAll(text, "\n", "") &&
			!strings.Contains(text, "\r") {
			t.Errorf("%d times %q was not printed in full", count, part)
		}
	})
}
