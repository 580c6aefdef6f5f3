//go:build unix

package cluster

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/kubernetestest"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/scaling"
)

func TestKubernetes_StartsAndStopsWorkers(t *testing.T) {
	withMain(t)
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(2*time.Minute))
	defer cancel()

	kubernetes := kubernetestest.Start(t, 2)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	printed := new(testoutput.Buffer)
	c, err := Local(ctx, withProfile(LocalOptions{
		Manager:     "kubernetes",
		Workers:     3,
		Threads:     1,
		MemoryLimit: "500MiB",
		Logger:      hclog.New(&hclog.LoggerOptions{Output: printed, Level: hclog.Info}),
		Plugins: plugins.Settings{Managers: map[string]plugins.ManagerSettings{"kubernetes": {ClassSettings: plugins.ClassSettings{Config: map[string]any{
			"image":      kubernetestest.Image,
			"executable": self,
		}}}}},
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = c.Close() // a passing test checks the error itself
		if t.Failed() {
			t.Logf("printed:\n%s", printed)
		}
	}()

	client, err := gdask.NewClient(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	if err := c.WaitForWorkers(ctx, 3); err != nil {
		t.Fatal(err)
	}

	haveChanged := computeStamps(ctx, t, client)
	if err := c.Scale(2); err != nil {
		t.Fatal(err)
	}
	if err := c.Settled(ctx); err != nil || haveChanged() {
		t.Errorf("the results of a worker that was not needed any more are lost: %v", err)
	}

	before := c.Workers()
	haveChanged = computeStamps(ctx, t, client)
	kubernetes.Kubectl("delete", "pod", "--wait=false", "--selector=gdask/job="+before[0].Job)
	awaitPool(ctx, t, c, "another worker for the deleted one", func(scaling.Pool) bool {
		workers := c.Workers()
		return len(workers) == 2 && !strings.Contains(fmt.Sprint(workers), before[0].Job+" ")
	})
	if haveChanged() { // the pod gets a grace period
		t.Error("the worker has not handed its results to others")
	}

	if err := c.Scale(5); err != nil { // the nodes have room for 4
		t.Fatal(err)
	}
	awaitPool(ctx, t, c, "the reason why a worker does not start", func(p scaling.Pool) bool {
		return strings.Contains(fmt.Sprint(p.Workers), "Unschedulable: 0/2 nodes are available")
	})
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	kubernetes.Kubectl("wait", "pods", "--all", "--for=delete", "--timeout=1m")
	if left := kubernetes.Kubectl("get", "secrets", "--output=name"); left != "" {
		t.Errorf("there are still\n%s", left)
	}
}
