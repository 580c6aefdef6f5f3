package gdask_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/programhost"
)

var (
	makeClient = gdask.Func[bool]("makeClient", func(ctx context.Context, address string) (bool, error) {
		var target []any
		if address != "" {
			target = append(target, address)
		}

		c, err := gdask.NewClient(ctx, target...)
		if err != nil {
			return false, err
		}
		return true, c.Close()
	})
	environment = gdask.Func[[]string]("environment", os.Environ)
)

// Otherwise any function that creates a client could start clusters recursively.
func TestProgramHost_StartsNoClusters(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, clusterKinds["other program"])
	if _, err := makeClient.Submit(c, "").Result(ctx); err == nil || !strings.Contains(err.Error(), "use TaskClient") {
		t.Errorf("without an address: %v", err)
	}
	if ok, err := makeClient.Submit(c, c.SchedulerAddress()).Result(ctx); !ok || err != nil {
		t.Errorf("with an address: %v, %v", ok, err)
	}

	vars, err := environment.Submit(c).Result(ctx)
	must(t, err)

	for _, v := range vars {
		if strings.HasPrefix(v, programhost.SocketEnv) || strings.HasPrefix(v, programhost.TokenEnv) {
			t.Errorf("a function sees %s", v)
		}
	}
}

// A program that does not call Main first would run in full in every program host and
// resubmit its tasks.
func TestProgramHost_NoClientsBeforeMain(t *testing.T) {
	t.Setenv(programhost.SocketEnv, "/some/socket")
	_, err := gdask.NewClient(t.Context(), "tcp://127.0.0.1:1")
	if err == nil || !strings.Contains(err.Error(), "cluster.Main first in main") {
		t.Errorf("got %v", err)
	}
}
