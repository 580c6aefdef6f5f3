package failure

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// Python clients unpickle the exception.
func TestPythonError_Pickled(t *testing.T) {
	c := builtin("RuntimeError", "k", "a\\b\nc é → 😀")
	if got, want := c.Exception.Text(), "cbuiltins\nRuntimeError\n(Va\\u005cb\\u000ac \xe9 \\u2192 \\U0001f600\ntR."; got != want {
		t.Errorf("pickled %q, want %q", got, want)
	}
}

// Python prints an exception's notes at the end of the traceback.
func TestPythonError_WorkerDeaths(t *testing.T) {
	deaths := []*Death{
		{WorkerDeath: wire.WorkerDeath{Address: "tcp://a", Cause: "it has sent nothing for 5m0s"}},
		{WorkerDeath: wire.WorkerDeath{
			Address:  "tcp://b",
			Reported: true,
			Signal:   "killed",
			Cause:    "the system has kept it stopped",
		}},
	}

	got := KilledWorker("k", deaths, 2, 1, "tcp://b").Message("k").Exception.Text()
	const notes = "(dV__notes__\n(lVworker tcp://a: removed because it has sent nothing for 5m0s\n" +
		"aVworker tcp://b: killed by its supervisor: the system has kept it stopped\nasb."
	if !strings.HasPrefix(got, "cdistributed.scheduler\nKilledWorker\n") || !strings.HasSuffix(got, notes) {
		t.Errorf("pickled %q, want the notes %q", got, notes)
	}
}
