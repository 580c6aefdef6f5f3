package gdask_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"

	"github.com/gdask/gdask/sdk/gdask"
)

// withoutTime makes the output of a slog handler reproducible.
func withoutTime(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

func ExampleFromSlog() {
	handler := slog.NewJSONHandler(os.Stdout, &slog.HandlerOptions{ReplaceAttr: withoutTime})
	logger := gdask.FromSlog(slog.New(handler)) // for cluster.LocalOptions or gdask.ClientOptions

	logger.Named("scheduler").Info("worker joined", "threads", 4)
	// Output: {"level":"INFO","msg":"worker joined","logger":"scheduler","threads":4}
}

var importRows = gdask.Func[int]("example.import-rows", func(ctx context.Context) int {
	gdask.Slog(ctx).Error("invalid row", "line", 7)
	return 99
})

// This example sends a task's log to the program's own handler.
func ExampleSlog() {
	handler := slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{Level: slog.LevelError, ReplaceAttr: withoutTime})
	options := inProcess // a cluster.LocalOptions
	options.Workers = 1
	options.Logger = gdask.FromSlog(slog.New(handler))

	ctx := context.Background()
	c, err := gdask.NewClient(ctx, options)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer func() { _ = c.Close() }()

	fmt.Println(importRows.With(gdask.Options{Key: "import"}).Submit(c).Result(ctx))
	// Output:
	// level=ERROR msg="invalid row" logger=plugins.threadpool task=import worker=0 line=7
	// 99 <nil>
}
