package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/clustermanager"
)

func TestClassList_PoolSettingsReachTheirClass(t *testing.T) {
	secret := map[string]any{"password": plugins.NewSecret("x")}
	o := LocalOptions{WorkerClass: "audit, my.Cache,Nanny", Pools: []PoolOptions{{
		Name:    "a",
		Config:  map[string]any{"my.Cache": map[string]any{"size": "2"}},
		Version: "audit=1.2",
	}}}
	o.Plugins.Classes = map[string]plugins.ClassSettings{"audit": {Config: secret}, "other": {Config: secret}}
	if err := o.ResolvePools(); err != nil || o.Pools[0].WorkerClass != "audit,my.Cache,subprocess" {
		t.Fatalf("class %q, %v", o.Pools[0].WorkerClass, err)
	}

	got := o.Pools[0].forJobs(o).Plugins.Classes
	if got["audit"].Version != "1.2" || got["my.Cache"].Version != "" || got["my.Cache"].Config["size"] != "2" {
		t.Errorf("settings %+v", got)
	}

	if configjson.CheckSecrets(got["audit"].Config) != nil || configjson.CheckSecrets(got["other"].Config) == nil {
		t.Errorf("jobs do not get exactly the secrets of their classes: %+v", got)
	}
}

func TestStartTimeout_ExtendsLimits(t *testing.T) {
	o := LocalOptions{WorkerClass: "model,my.Class"}
	o.Plugins.Classes = map[string]plugins.ClassSettings{
		"model":  {StartTimeout: 10 * time.Minute},
		"python": {StartTimeout: 5 * time.Minute},
	}
	const keys = "plugins.worker.model.start-timeout or plugins.worker.python.start-timeout"

	synctest.Test(t, func(t *testing.T) {
		for least, want := range map[time.Duration]time.Duration{time.Minute: 15 * time.Minute, time.Hour: time.Hour} {
			began := time.Now()
			ctx, cancel := o.WithStartTimeout(t.Context(), least)
			<-ctx.Done()
			cancel()

			err := context.Cause(ctx)
			if time.Since(began) != want || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), keys) {
				t.Errorf("after %v, want %v: %v", time.Since(began), want, err)
			}
		}
	})

	c := newCluster(o, nil, nil, nil)
	p := c.newWorkerPool(poolSettings{owner: c.base, Manager: "slurm", WorkerClass: o.WorkerClass}, nil, clustermanager.Pool{}, nil)
	defer p.cancel()
	if p.spec().machineSettings.JoinTimeout != 15*time.Minute || !strings.Contains(p.spec().machineSettings.JoinAdvice, keys) {
		t.Errorf("jobs have %v: %s", p.spec().machineSettings.JoinTimeout, p.spec().machineSettings.JoinAdvice)
	}
}

func TestChooseClass_LongList(t *testing.T) {
	o := LocalOptions{WorkerClass: strings.Repeat("unknown,", 14_999) + "last"}
	_, err := o.chooseClass(&PoolOptions{})
	if err == nil || !strings.Contains(err.Error(), "the limit is 1000") || len(err.Error()) > 300 {
		t.Errorf("got %.400v", err)
	}
}
