package sql

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/scaling"
)

func TestMain(m *testing.M) { cluster.RunTests(m) }

type sale struct {
	Region string `json:"region"`
	Cents  int64  `json:"total_cents"`
}

var (
	sql     = gdask.Runtime[[]sale]("sql")
	largest = gdask.Func[int64]("largest", func() int64 { return math.MaxInt64 })
	planned = gdask.Func[query]("planned", func() query {
		return query{SQL: "SELECT ? AS region, 1 AS total_cents", Args: []any{"east"}}
	})
	first = gdask.Func[sale]("first", func(rows []sale) sale { return rows[0] })
)

// clusterOptions returns the options for a cluster of this class with an empty database.
func clusterOptions(t *testing.T) cluster.LocalOptions {
	t.Helper()

	settings := cluster.ClassSettings{Config: map[string]any{"path": filepath.Join(t.TempDir(), "test.db")}}
	return cluster.LocalOptions{
		WorkerClass: "sql",
		Workers:     2,
		Threads:     1,
		Scheduler:   scheduler.Options{DashboardAddress: "none"},
		Plugins: cluster.PluginSettings{
			Dirs:    []string{filepath.Dir(conformance.Build(t, "..", "sql"))},
			Classes: map[string]cluster.ClassSettings{"sql": settings},
		},
	}
}

// otherClients holds tests that run against the cluster of TestCluster.
var otherClients = map[string]func(t *testing.T, address string){}

func TestCluster(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()

	options := clusterOptions(t)
	t.Run("scaling from zero", func(t *testing.T) { testScalingFromZero(t, ctx, options) })

	local, err := cluster.Local(ctx, options)
	if err != nil {
		t.Fatal(err)
	}
	defer local.Close()

	c, err := gdask.NewClient(ctx, local)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	t.Run("dependencies", func(t *testing.T) { testDependencies(t, ctx, c) })
	t.Run("options", func(t *testing.T) { testOptions(t, ctx, c) })
	t.Run("errors", func(t *testing.T) { testErrors(t, ctx, c) })

	for name, test := range otherClients {
		t.Run(name, func(t *testing.T) { test(t, local.SchedulerAddress()) })
	}
}

func expect[R any](t *testing.T, ctx context.Context, f *gdask.Future[R], want R) {
	t.Helper()
	if got, err := f.Result(ctx); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, %v; want %v", f.Key(), got, err, want)
	}
}

// The pool for SQL has no worker yet, so its runtimes and schema come from the class's description.
func testScalingFromZero(t *testing.T, ctx context.Context, o cluster.LocalOptions) {
	o.Workers = 0
	o.WorkerClass = ""

	o.Pools = []cluster.PoolOptions{
		{Name: "general", Workers: 1},
		{
			Name:        "sql",
			WorkerClass: "sql",
			Workers:     cluster.NoWorkers,
			Adapt:       &scaling.Adaptive{Maximum: 1, Interval: 100 * time.Millisecond},
		},
	}

	c, err := gdask.NewClient(ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if err := sql.Submit(c, map[string]any{"sqll": ""}).Exception(ctx); err == nil ||
		!strings.HasPrefix(err.Error(), "gdask: runtime sql: spec has") {
		t.Errorf("got %v, want an error from the client", err)
	}
	expect(t, ctx, sql.Submit(c, query{SQL: "SELECT 1 AS total_cents"}), []sale{{Cents: 1}})
}

func testDependencies(t *testing.T, ctx context.Context, c *gdask.Client) {
	spec := map[string]any{"sql": "SELECT ? AS region, 1 AS total_cents", "args": []any{"west"}}
	rows, err := gdask.Runtime[[]sale]("sql").Submit(c, spec, gdask.Options{Retries: 2}).Result(ctx)
	if err != nil || !reflect.DeepEqual(rows, []sale{{"west", 1}}) {
		t.Fatalf("got %v, %v", rows, err)
	}

	north := sql.Submit(c, map[string]any{"sql": "SELECT 'north' AS region, ? AS total_cents", "args": []any{largest.Submit(c)}})
	expect(t, ctx, north, []sale{{"north", math.MaxInt64}})
	expect(t, ctx, first.Submit(c, north), sale{"north", math.MaxInt64})
	expect(t, ctx, sql.Submit(c, query{"SELECT ?1 ->> '$[0].region' AS region, 2 AS total_cents", []any{north}}), []sale{{"north", 2}})
	expect(t, ctx, sql.Submit(c, planned.Submit(c)), []sale{{"east", 1}})
}

func testOptions(t *testing.T, ctx context.Context, c *gdask.Client) {
	expect(t, ctx, sql.Submit(c, query{SQL: "CREATE TABLE log (n)"}), []sale{})
	insert := query{SQL: "INSERT INTO log VALUES (1)"}
	inserts := append(sql.Map(c, []query{insert, insert}), sql.Submit(c, insert),
		sql.Pure().Submit(c, insert), sql.Pure().Submit(c, insert))
	if _, err := gdask.Gather(ctx, inserts); err != nil {
		t.Fatal(err)
	}

	count := sql.With(gdask.Options{Key: "count"}).Submit(c,
		query{SQL: "SELECT count(*) AS total_cents FROM log"}, gdask.Options{Retries: 1})

	expect(t, ctx, count, []sale{{Cents: 4}})
	if count.Key() != "count" || inserts[0].TaskKey().Prefix() != "sql" {
		t.Errorf("got keys %s and %s", count.Key(), inserts[0].Key())
	}

	err := sql.Submit(c, query{SQL: endless}, gdask.Options{Timeout: 100 * time.Millisecond}).Exception(ctx)
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a timeout", err)
	}
}

func testErrors(t *testing.T, ctx context.Context, c *gdask.Client) {
	for want, f := range map[string]*gdask.Future[[]sale]{
		`gdask: runtime sql: spec has an unknown field "sqll"; did you mean "sql"?`: sql.Submit(c, map[string]any{"sqll": ""}),
		`gdask: runtime sql: spec is missing the required field "sql"`:              sql.Submit(c, map[string]any{}),
		`did you mean "sql"?`:                               gdask.Runtime[[]sale]("sqll").Submit(c, query{}),
		`spec field "sql" is an integer, expected a string`: sql.Submit(c, map[string]any{"sql": largest.Submit(c)}),
		"no such table":                                     sql.Submit(c, query{SQL: "SELECT * FROM missing"}),
		`"[0].total_cents" is null, expected an integer`:    sql.Submit(c, query{SQL: "SELECT NULL AS total_cents"}),
	} {
		if got, err := f.Result(ctx); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, %v; want an error with %s", got, err, want)
		}
	}
}
