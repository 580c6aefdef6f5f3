package pluginhandshake

import (
	"testing"
)

func FuzzParseLine(f *testing.F) {
	for _, s := range []string{"1|1|unix|/run/x|grpc", "1|1|tcp|127.0.0.1:1|grpc|YQ==|true\n", "2|1", "hello"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, text string) {
		l, err := ParseLine(text)
		if err != nil {
			if len(err.Error()) > 2000 {
				t.Errorf("the error has %d bytes", len(err.Error()))
			}
			return
		}

		if again, err := ParseLine(l.String()); err != nil || again.String() != l.String() {
			t.Errorf("%q is read as %q, %v", l, again, err)
		}
	})
}
