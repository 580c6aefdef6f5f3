package program

import (
	"bytes"
	"strings"
	"testing"
)

func FuzzPlatform(f *testing.F) {
	f.Add([]byte("\x7fELF\x02\x01\x01" + strings.Repeat("\x00", 9) + "\x02\x00\x3e\x00\x01" + strings.Repeat("\x00", 43)))
	f.Add([]byte("\xcf\xfa\xed\xfe\x0c\x00\x00\x01" + strings.Repeat("\x00", 24)))
	f.Add([]byte("MZ" + strings.Repeat("\x00", 58) + "\x40\x00\x00\x00PE\x00\x00\x64\x86" + strings.Repeat("\x00", 40)))

	f.Fuzz(func(t *testing.T, file []byte) {
		if system, _, err := Platform(bytes.NewReader(file)); err == nil &&
			(system == "") != bytes.HasPrefix(file, []byte("#!")) {
			t.Errorf("system is %q", system)
		}
	})
}
