package history

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

func TestHistory_ByteLimit(t *testing.T) {
	h := New(1 << 20)
	text := "no" + strings.Repeat("ä", 1<<20)
	traceback := strings.Repeat("x", 1<<20) + "the end"
	for i := range 1000 {
		k := wire.StrKey(fmt.Sprint("k", i))
		cause := &failure.Cause{Key: k, ExceptionText: text, TracebackText: traceback}
		h.AddFailure("k", failure.NewTask(cause, time.Now(), "c", nil), status.Attempt{}, true)
	}

	tasks := h.FailedTasks()
	bytes := 0
	for _, task := range tasks {
		bytes += len(task.ExceptionText) + len(task.TracebackText)
	}
	if len(tasks) < 100 || bytes > maxFailedBytes || tasks[0].Key != wire.StrKey("k999") {
		t.Fatalf("%d tasks with %d bytes, the newest is %v", len(tasks), bytes, tasks[0].Key)
	}

	newest := tasks[0]
	if !strings.HasPrefix(newest.ExceptionText, "noä") || !utf8.ValidString(newest.ExceptionText) ||
		!strings.HasSuffix(newest.TracebackText, "the end") {
		t.Errorf("a text is cut wrongly: %.20q, %.20q", newest.ExceptionText, newest.TracebackText)
	}
	if s := newest.Summary(); len(s) > 310 || !utf8.ValidString(s) || !strings.HasSuffix(s, "…") {
		t.Errorf("summary %q", s)
	}
}
