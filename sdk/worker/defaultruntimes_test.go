package worker

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/pluginhandshake"
)

func TestRuntimes_DefaultsByClass(t *testing.T) {
	isolating := func(*struct{}) (Executor, error) { return wrapper{}, nil }
	unconfigured := func(*wrapper) (Executor, error) { return nil, errors.New("missing image") }
	opaque := func(*struct{}) (Executor, error) { panic("missing image") }
	for name, c := range map[string]struct {
		class *Class
		want  string
		nanny bool
	}{
		"default":                 {New[struct{}]("c", nil), "go python command", true},
		"own list":                {New[struct{}]("c", nil, Runtimes("shell")), "shell", false},
		"required":                {New[struct{}]("c", nil, Runtimes("go"), PythonTasks(nil)), "go python", true},
		"Python":                  {New[struct{}]("c", nil, PythonTasks(nil)), "go python command", true},
		"isolating, Python":       {New("c", isolating, PythonTasks(nil)), "go python", false},
		"isolating, commands":     {New("c", isolating, Runtimes("go", "command")), "go command", false},
		"isolating":               {New("c", isolating), "go", false},
		"isolating, unconfigured": {New("c", unconfigured), "go", false},
		"isolating, opted in":     {New("c", isolating, Runtimes("go", "python")), "go python", false},
		"unknown executor":        {New("c", opaque), "go python command", false},
	} {
		d := c.class.Describe()
		if got := strings.Join(d.Runtimes, " "); got != c.want ||
			slices.Contains(d.Capabilities, pluginhandshake.CapabilityPythonNanny) != c.nanny {
			t.Errorf("%s: got runtimes %q and capabilities %q, want %q and nanny %v", name, got, d.Capabilities, c.want, c.nanny)
		}
	}
}

func TestRuntimes_Restricted(t *testing.T) {
	s := newScheduler(t)
	class := New[struct{}]("c", nil)

	s.start(class, StartOptions{Runtimes: []string{"go"}})
	if m := s.NextSession().Registration; m.Python || !slices.Equal(m.Runtimes, []string{"go"}) {
		t.Errorf("registered with runtimes %q and python %v", m.Runtimes, m.Python)
	}

	_, err := class.Start(t.Context(), StartOptions{Scheduler: s.Address, Runtimes: []string{"sql"}})
	if err == nil || !strings.Contains(err.Error(), `runtime "sql" is not supported`) {
		t.Errorf("got %v", err)
	}
}

// identified records the Info that Setup receives.
type identified struct {
	Executor
	info Info
}

func (e *identified) Setup(ctx context.Context) error {
	e.info = InfoFrom(ctx)
	return nil
}

func TestSetup_WorkerIdentity(t *testing.T) {
	e := &identified{}
	logger := hclog.NewNullLogger().Named("mine")
	class := New("c", func(*struct{}) (Executor, error) { return e, nil }, Logger(logger))
	newScheduler(t).start(class, StartOptions{Name: "gpu-3", Pool: "gpu", Index: 1, NThreads: 2})
	if i := e.info; i.Name != "gpu-3" || i.Pool != "gpu" || i.Index != 1 || i.Threads != 2 || i.Logger != logger {
		t.Errorf("got %+v", i)
	}
}
