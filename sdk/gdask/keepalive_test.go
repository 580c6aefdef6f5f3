package gdask_test

import (
	"runtime"
	"strings"
	"testing"
	"weak"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/gdask"
)

var addLength = gdask.Func[int]("keepalive.addLength", func(n int, data []byte) int { return n + len(data) })

func TestSubmit_KeepsInputsAliveUntilSent(t *testing.T) {
	var input weak.Pointer[gdask.Future[int]]
	alive := false

	// Submit warns about a large graph after it has encoded the task, and before it sends it.
	collectGarbage := func(_ hclog.Level, message string, _ ...any) bool {
		if strings.Contains(message, "large graph") {
			runtime.GC()
			alive = input.Value() != nil
		}
		return true
	}

	ctx, owner := twoWorkerProcesses(t)
	c, err := gdask.NewClient(ctx, owner.Cluster(), gdask.ClientOptions{
		Logger:          hclog.New(&hclog.LoggerOptions{Exclude: collectGarbage}),
		LargeGraphBytes: 1_000_000,
		NotDefault:      true,
	})
	must(t, err)
	defer c.Close()

	future := square.Submit(c, 3)
	input = weak.Make(future)
	sum := addLength.Submit(c, future, make([]byte, 2_000_000))
	if !alive {
		t.Fatal("the input was collected before its dependent was sent")
	}

	if n, err := sum.Result(ctx); n != 2_000_009 || err != nil {
		t.Errorf("got %d, %v; want 2000009", n, err)
	}
}
