package engine

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/task"
)

// Including the value in the report saves the client a request.
func TestSmallResult_SentInline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := task.NewRegistry()
		f, err := reg.Add("repeat", func(n int) string { return strings.Repeat("x", n) })
		if err != nil {
			t.Fatal(err)
		}

		s := newScheduler(t, memoryTransport(t))
		_, ss := s.start(Settings{Registry: reg})
		for key, size := range map[string]int{"small": 5, "large": 5000} {
			call, err := f.NewCall(size)
			if err != nil {
				t.Fatal(err)
			}
			ss.Send(goTask(t, key, call))

			m := waitFinished(t, ss, key)
			if (m.Value != nil) != (size == 5) || (m.Value != nil && m.Value.Text() != "xxxxx") {
				t.Errorf("%s: the report has %+v", key, m.Value)
			}
		}
	})
}
