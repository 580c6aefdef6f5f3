package gdask_test

import (
	"context"
	"fmt"
	"io"
	"log" //nolint:depguard // tasks may use it
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

// longObject is a JSON object without its closing brace. It exceeds the buffers of pipes and readers.
var longObject = `{"@timestamp":"now","text":"` + strings.Repeat("é", 100_000) + `"`

var logEveryWay = gdask.Func[int]("log-every-way", func(ctx context.Context) int {
	gdask.Slog(ctx).Debug("loaded", slog.Group("row", "error", io.EOF, "id", int64(1<<53+1)))
	slog.Info("from slog")
	log.Print("from log")
	fmt.Println(longObject + "}")
	return 0
})

func TestSlog_OutsideTask(t *testing.T) {
	if gdask.Slog(t.Context()) != slog.Default() {
		t.Error("want the default logger")
	}
}

func TestSlog_LogsAndJSONLinesArrive(t *testing.T) {
	if testing.Short() {
		t.Skip("starts worker processes")
	}

	for name, o := range map[string]cluster.LocalOptions{
		"worker process": clusterKinds["processes"],
		"program host":   clusterKinds["other program"],
		"job":            {Manager: "subprocess", Threads: 1},
	} {
		t.Run(name, func(t *testing.T) {
			logged := &lineBuffer{grew: make(chan struct{}, 10_000)}
			printed := newLineBuffer()
			o.Workers = 1
			o.Scheduler.DashboardAddress = "none"
			o.Logger = gdask.FromSlog(slog.New(slog.NewJSONHandler(logged, &slog.HandlerOptions{Level: slog.LevelDebug})))
			o.Plugins.Output = printed

			ctx := testContext(t, 30*time.Second)
			local, err := gdask.NewClient(ctx, withProfile(o), gdask.ClientOptions{Stdout: io.Discard, Stderr: io.Discard})
			must(t, err)
			defer func() { must(t, local.Close()) }()

			must(t, logEveryWay.With(gdask.Options{Key: "load"}).Submit(local).Exception(ctx))

			logged.wait(t, ctx, `"level":"DEBUG","msg":"loaded","logger":"plugins.`)
			logged.wait(t, ctx, `"row":{"error":"EOF","id":9007199254740993},"task":"load","worker":"0"}`)
			printed.wait(t, ctx, "INFO from slog\nworker 0: ")
			printed.wait(t, ctx, "from log\n"+longObject+`,"worker":"0"}`+"\n")

			forwarded := newLineBuffer()
			streams := gdask.ClientOptions{Stdout: forwarded, Stderr: forwarded}
			remote, err := gdask.NewClient(ctx, local.Cluster().SchedulerAddress(), streams)
			must(t, err)
			defer func() { must(t, remote.Close()) }()

			must(t, remote.Admin().ForwardOutput(ctx))
			must(t, logEveryWay.Submit(remote).Exception(ctx))
			forwarded.wait(t, ctx, "INFO from slog\n")
			forwarded.wait(t, ctx, "from log\n"+longObject)
		})
	}
}
