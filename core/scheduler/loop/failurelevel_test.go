package loop

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/wire"
)

func TestLogFailure_WarnsUnlessItIsExpected(t *testing.T) {
	for isExpected, want := range map[bool]string{false: "[WARN]", true: "[INFO]"} {
		var logged strings.Builder
		l := &Loop{}
		l.log = logs.New(hclog.New(&hclog.LoggerOptions{Output: &logged}), "test", 10, nil)
		l.logFailure(&failure.Message{Task: &failure.Task{Key: wire.StrKey("load-1"), IsExpected: isExpected}, Count: 1})

		if !strings.Contains(logged.String(), want) {
			t.Errorf("got %q, want %s", logged.String(), want)
		}
	}
}
