package gdask_test

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

// Scale down while some results exist on only one worker, then close the cluster with
// tasks running and a client open.
func TestClose_LogsNoWarnings(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 90*time.Second)
			warnings := newLineBuffer()
			log := hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: warnings})
			o.Logger = log
			o.Scheduler.DashboardAddress = "none"
			o.Workers = 3

			lc, err := cluster.Local(ctx, withProfile(o))
			if err != nil {
				t.Fatal(err)
			}

			var clients []*gdask.Client
			for range 2 {
				c, err := gdask.NewClient(ctx, lc, gdask.ClientOptions{Logger: log, NotDefault: true})
				if err != nil {
					t.Fatal(err)
				}
				clients = append(clients, c)
			}

			held := inc.Map(clients[0], sequence(50))
			if _, err := gdask.Gather(ctx, held); err != nil {
				t.Fatal(err)
			}

			if err := lc.Scale(2); err != nil {
				t.Fatal(err)
			}
			if err := lc.Settled(ctx); err != nil {
				t.Fatal(err)
			}

			sleep.With(gdask.Options{Impure: true}).Map(clients[0], repeat(60_000, 5), repeat(1, 5))
			if err := clients[0].Close(); err != nil {
				t.Error(err)
			}

			more := inc.Map(clients[1], sequence(50)) // this client stays open while the cluster closes
			if _, err := gdask.Gather(ctx, more); err != nil {
				t.Fatal(err)
			}
			if err := lc.Close(); err != nil {
				t.Error(err)
			}

			logged := warnings.String()
			if err := clients[1].Close(); err != nil {
				t.Error(err)
			}

			for line := range strings.Lines(logged) {
				if !strings.Contains(line, "waiting for workers to exit") { // logged if shutdown takes a second
					t.Errorf("the log has %s", line)
				}
			}
		})
	}
}
