package gdask_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/worker"
)

func TestClient_ClusterInfoByAddress(t *testing.T) {
	t.Parallel() // it mostly waits

	ctx := testContext(t, time.Minute)
	lc, err := cluster.Local(ctx, withProfile(cluster.LocalOptions{
		Workers:     2,
		Threads:     3,
		WorkerClass: worker.Threadpool,
		MemoryLimit: "0",
		Scheduler:   scheduler.Options{Listen: []string{"tcp://127.0.0.1:0"}, DashboardAddress: ":0", DashboardPrefix: "/foo"},
	}))
	must(t, err)
	defer func() { must(t, lc.Close()) }()

	c, err := gdask.NewClient(ctx, lc.SchedulerAddress())
	must(t, err)
	defer func() { must(t, c.Close()) }()

	if want := fmt.Sprintf("<Client: '%s' processes=2 threads=6>", lc.SchedulerAddress()); c.String() != want {
		t.Errorf("%s, want %s", c, want)
	}

	statusPage := regexp.MustCompile(`/foo(/key-\w+)?/status$`) // only Linux needs no key
	if link := c.DashboardLink(); link != lc.DashboardLink() || !statusPage.MatchString(link) {
		t.Errorf("dashboard at %q, and the cluster says %q", link, lc.DashboardLink())
	}

	must(t, lc.Scale(1))
	testprofile.Eventually(t, "the client notices that a worker has gone", func() bool {
		return strings.Contains(c.String(), "processes=1 threads=3")
	})
}

func TestClose_OnlyOwnedCluster(t *testing.T) {
	ctx := testContext(t, time.Minute)
	o := cluster.LocalOptions{WorkerClass: worker.Threadpool}
	lc, err := cluster.Local(ctx, withProfile(o))
	must(t, err)

	other, err := gdask.NewClient(ctx, lc)
	must(t, err)
	owner, err := gdask.NewClient(ctx, withProfile(o))
	must(t, err)
	own := owner.Cluster().(*cluster.LocalCluster)
	must(t, other.Close())

	must(t, owner.Close())
	if lc.Status() != "running" || own.Status() != "closed" {
		t.Errorf("the cluster that the client got is %s, and the one that it has started is %s", lc.Status(), own.Status())
	}

	must(t, lc.Close())
	if c, err := gdask.NewClient(ctx, lc); err == nil || !strings.Contains(err.Error(), "not running") {
		t.Errorf("a client of a closed cluster: %v, %v", c, err)
	}
}
