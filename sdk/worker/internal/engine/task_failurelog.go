package engine

import (
	"fmt"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/wire"
)

// maxLoggedFailure limits the bytes of one failure, since the worker retains thousands of lines.
const maxLoggedFailure = 2000

// retainFailures makes the failures among messages available to get_logs. The scheduler prints them.
func (w *Worker) retainFailures(messages []wire.Msg) {
	for _, m := range messages {
		if erred, ok := m.(*wire.TaskErred); ok {
			text := fmt.Sprintf("task failed key=%s error=%s\n%s", erred.Key.Short(), erred.ExceptionText, erred.TracebackText)
			w.logs.Retain(hclog.Error, textutil.Shorten(strings.TrimSpace(text), maxLoggedFailure))
		}
	}
}
