package gdask

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

type fakeCluster string

func (f fakeCluster) SchedulerAddress() string { return string(f) }

// fakeStarter stands in for cluster options.
type fakeStarter struct{}

func (fakeStarter) StartCluster(context.Context) (ClosableCluster, error) { return nil, nil }

func TestNewClient_Targets(t *testing.T) {
	t.Setenv("GDASK_SCHEDULER_ADDRESS", "")
	t.Setenv("DASK_SCHEDULER_ADDRESS", "tcp://env:1")
	if got, err := parseTarget(nil); err != nil || got.address != "tcp://env:1" {
		t.Errorf("nothing: %+v, %v", got, err)
	}

	t.Setenv("GDASK_SCHEDULER_ADDRESS", "tcp://env:2")
	if got, err := parseTarget([]any{ClientOptions{Name: "x"}}); err != nil || got.address != "tcp://env:2" ||
		got.options.Name != "x" {
		t.Errorf("options: %+v, %v", got, err)
	}
	if got, err := parseTarget([]any{"tcp://a:3"}); err != nil || got.address != "tcp://a:3" {
		t.Errorf("address: %+v, %v", got, err)
	}
	if got, err := parseTarget([]any{fakeStarter{}}); err != nil || got.address != "" || got.starter != (fakeStarter{}) {
		t.Errorf("options of a cluster: %+v, %v", got, err)
	}

	for want, args := range map[string][]any{
		"argument of type int": {1},
		"accepts only one of":  {"tcp://a:3", fakeStarter{}},
		"empty address":        {" "},
	} {
		if _, err := parseTarget(args); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v; want an error with %q", args, err, want)
		}
	}

	if _, err := NewClient(t.Context(), fakeCluster("")); err == nil || !strings.Contains(err.Error(), "not running") {
		t.Errorf("closed cluster: %v", err)
	}
}

// The client warns about a bad address long before it times out.
func TestNewClient_ReportsWaitForScheduler(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var said strings.Builder
	logger := hclog.New(&hclog.LoggerOptions{Output: writeFunc(func(line []byte) {
		said.Write(line)
		cancel()
	})})

	_, err := NewClient(ctx, "tcp://127.0.0.1:1", ClientOptions{Timeout: 10 * time.Second, Logger: logger})
	if !errors.Is(err, context.Canceled) || !strings.Contains(said.String(), "still waiting for the scheduler") ||
		!strings.Contains(said.String(), "tcp://127.0.0.1:1") {
		t.Errorf("it said %q and ended with %v", &said, err)
	}
}

type writeFunc func(line []byte)

func (f writeFunc) Write(line []byte) (int, error) {
	f(line)
	return len(line), nil
}
