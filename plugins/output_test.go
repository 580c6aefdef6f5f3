//go:build unix

package plugins

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/gdask/gdask/plugins/internal/fakeclass"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
)

func TestOutput_HasWorkerName(t *testing.T) {
	for _, hidden := range []bool{false, true} {
		var w testoutput.Buffer
		h := newFixture(t, func(s *Settings, _ *ClassSettings) { s.Output, s.HideOutput = &w, hidden })
		h.start(t, "mycustom", fakeclass.Plain)

		h.start(t, "subprocess", "")
		if _, err := h.try(t, "mycustom", fakeclass.Refuse); err == nil {
			t.Error("the worker has started")
		}
		if err := h.Validate(t.Context(), "mycustom"); err != nil {
			t.Error(err)
		}
		if err := h.Close(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}

		for _, want := range []string{
			"worker plain: worker plain of mycustom starts\n", "worker refuse: worker refuse of mycustom starts\n",
			": worker  of threadpool starts\n", // labeled with the class or the address, whichever is known when the line is read
			"worker plain: worker stops\n",
		} {
			if strings.Contains(w.String(), want) == hidden {
				t.Errorf("hidden is %v; %q is there or not in\n%s", hidden, want, w.String())
			}
		}

		if named := regexp.MustCompile(`(?m)^worker tcp://127\.0\.0\.1:\d+: worker stops$`); named.MatchString(w.String()) == hidden {
			t.Errorf("hidden is %v; a worker without a name is called by its address or not in\n%s", hidden, w.String())
		}
		if strings.Contains(w.String(), "warning") {
			t.Errorf("log entries are printed:\n%s", w.String())
		}
	}
}
