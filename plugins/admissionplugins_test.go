package plugins

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// gate is an admission plugin that does what a request's name says. It accepts by setting the priority to its process ID.
type gate struct {
	File string `json:"file"`
}

func serveGate() { sdk.Serve(admission.New("gate", func(g *gate) (*gate, error) { return g, nil })) }

func (g *gate) Admit(_ context.Context, r *admission.Request) error {
	switch r.Name {
	case "reject":
		return admission.Reject("")
	case "fail":
		return errors.New("the ledger is down")
	case "panic":
		panic("oops")
	case "hang":
		select {}
	case "replace":
		r.Groups[0] = &admission.Group{}
		return nil
	case "exit once":
		if os.Remove(g.File) == nil {
			os.Exit(1)
		}
	}

	r.Groups[0].Priority = float64(os.Getpid())
	r.Groups[0].Resources["GPU"] = 1
	return nil
}

// startGate returns the stage of a running gate, and the file that makes it exit.
func startGate(t *testing.T, timeout time.Duration) (stage admission.Stage, file string) {
	t.Helper()

	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	file = filepath.Join(t.TempDir(), "exit")
	own := AdmissionSettings{ClassSettings: ClassSettings{Command: exe, Config: map[string]any{"file": file}}, Timeout: timeout}
	own.Restart.MaxDelay = time.Millisecond
	a, err := NewAdmissionPlugins(Settings{Logger: hclog.NewNullLogger(), Admission: map[string]AdmissionSettings{"gate": own}}, "gate")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := a.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err := a.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return a.Stages()[0], file
}

// askGate returns the request's group after the decision.
func askGate(t *testing.T, stage admission.Stage, timeout time.Duration, name string) (*admission.Group, error) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()

	r := &admission.Request{Kind: admission.Graph, Name: name, Groups: []*admission.Group{{Prefix: "not UTF-8: \xff"}}}
	err := stage.Plugin.Admit(ctx, r)
	return r.Groups[0], err
}

func TestAdmissionPlugins_Decisions(t *testing.T) {
	stage, _ := startGate(t, limit)

	g, err := askGate(t, stage, limit, "")
	if err != nil || !reflect.DeepEqual(g.Resources, map[string]float64{"GPU": 1}) {
		t.Errorf("got %+v, %v", g, err)
	}

	for _, c := range []struct {
		name, want  string
		isRejection bool
	}{
		{"reject", "no reason given", true},
		{strings.Repeat("x", pluginhandshake.MaxMessage), "the limit is", true},
		{"fail", "the ledger is down", false},
		{"panic", "panic: oops (", false},
		{"replace", "may only change their settings", false},
	} {
		_, err := askGate(t, stage, limit, c.name)
		_, isRejection := errors.AsType[*admission.Error](err)
		if err == nil || !strings.Contains(err.Error(), c.want) || isRejection != c.isRejection {
			t.Errorf("%.10s: got %v, want %q", c.name, err, c.want)
		}
	}
}

func TestAdmissionPlugins_CallSurvivesEveryExit(t *testing.T) {
	stage, file := startGate(t, limit)

	pids := map[float64]bool{}
	const exits = 7 // more than the default limit of other kinds
	for range exits {
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}

		g, err := askGate(t, stage, limit, "exit once")
		if err != nil {
			t.Fatal(err)
		}
		pids[g.Priority] = true
	}

	if len(pids) != exits {
		t.Errorf("%d processes responded, want %d", len(pids), exits)
	}
}

func TestAdmissionPlugins_SilentProcessIsReplaced(t *testing.T) {
	stage, _ := startGate(t, 200*time.Millisecond)

	before, err := askGate(t, stage, limit, "")
	if err != nil {
		t.Fatal(err)
	}

	if _, err := askGate(t, stage, stage.Timeout, "hang"); err == nil {
		t.Fatal("a call without a response succeeded")
	}

	after, err := askGate(t, stage, limit, "")
	if err != nil || after.Priority == before.Priority {
		t.Errorf("process %v responded after %v: %v", after.Priority, before.Priority, err)
	}
}
