package gdask_test

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/program"
)

// programsOf returns the program of every task known to the scheduler, by task key.
func programsOf(t *testing.T, ctx context.Context, c *gdask.Client) map[string]string {
	t.Helper()

	file, err := c.Admin().DumpClusterState(ctx, filepath.Join(t.TempDir(), "dump.json"), gdask.DumpOptions{})
	must(t, err)
	text, err := os.ReadFile(file)
	must(t, err)

	var dump struct {
		Scheduler struct {
			Tasks map[string]struct{ Program string }
		}
	}
	must(t, json.Unmarshal(text, &dump))

	programs := map[string]string{}
	for k, task := range dump.Scheduler.Tasks {
		programs[k] = task.Program
	}
	return programs
}

// Tasks refer to this program regardless of how they are submitted.
func TestProgram_RecordedInTasks(t *testing.T) {
	id, err := program.Self()
	must(t, err)
	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, clusterKinds["threads"])
	futures := append(inc.Map(c, []int{1, 2}), inc.Submit(c, 3))
	futures = append(futures, gdask.Persist(c, inc.Delay(inc.Delay(4)))...)

	g := gdask.NewGraph()
	g.Set("in a graph", inc.Delay(5))
	inGraph, err := g.Persist(c, "in a graph")
	must(t, err)
	must(t, gdask.Wait(ctx, futures...))
	must(t, gdask.Wait(ctx, inGraph...))

	programs := programsOf(t, ctx, c)
	for k, p := range programs {
		if p != id {
			t.Errorf("task %s names program %q, want %q", k, p, id)
		}
	}
	if len(programs) < 5 {
		t.Errorf("the scheduler knows %v, want at least 5 tasks", programs)
	}

	gdask.Release(futures...)
	gdask.Release(inGraph...)
}

var (
	incByName   = gdask.FuncOf[int](gdask.WorkerProgram, "inc")
	noneByName  = gdask.FuncOf[int](gdask.WorkerProgram, "incc")
	textByName  = gdask.FuncOf[string](gdask.WorkerProgram, "inc")
	notThere, _ = os.Getwd()
	noProgram   = gdask.FuncOf[int](gdask.ProgramFile(notThere), "inc")
)

func TestFunctions_DefinedByClass(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			c := newClient(t, ctx, o)
			one := incByName.Submit(c, 1)
			if n, err := incByName.Submit(c, one).Result(ctx); n != 3 || err != nil {
				t.Errorf("got %d, %v, want 3", n, err)
			}
			if p := programsOf(t, ctx, c)[one.Key()]; p != "" {
				t.Errorf("the task names program %s", p)
			}

			all, err := gdask.Gather(ctx, incByName.Map(c, []float64{1, 2}))
			if err != nil || !slices.Equal(all, []int{2, 3}) {
				t.Errorf("got %v, %v, want [2 3]", all, err)
			}
			if _, err := one.Recreate(ctx); err == nil || !strings.Contains(err.Error(), "another program") {
				t.Errorf("recreated here: %v", err)
			}

			for _, c := range []struct {
				f    interface{ Exception(context.Context) error }
				want string
			}{
				{incByName.Submit(c, "a"), "argument 1"},
				{noneByName.Submit(c, 1), "did you mean"},
				{noProgram.Submit(c, 1), "is a directory"},
			} {
				if err := c.f.Exception(ctx); err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("error %v, want %q in it", err, c.want)
				}
			}

			if text, err := textByName.Submit(c, 1).Result(ctx); err == nil {
				t.Errorf("an int is decoded as the string %q", text)
			}
		})
	}
}
