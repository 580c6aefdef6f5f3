package failure

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestOutOfMemory_UsedBytes(t *testing.T) {
	death := &Death{UsedBytes: 1280 << 20}
	cause := OutOfMemory(wire.StrKey("x"), []*Death{death}, 0, Shortage{Limit: 1 << 30})
	if got := cause.Message(cause.Key).Exception.Text(); !strings.Contains(got, "needs at least 1.25 GiB") {
		t.Errorf("got %q", got)
	}
}

func TestFromRecord_InferredOutOfMemory(t *testing.T) {
	const note = "The task needs at least 1.00 GiB"
	for name, saved := range map[string]*Cause{
		"fields": {
			ExceptionText: "reworded",
			memoryNote:    note,
			Deaths:        []*Death{{Inferred: true}},
		},
		"older journal": {
			ExceptionText: "KilledWorker: 1 worker died\n" + note,
			Deaths:        []*Death{{Cause: "probably out of memory: the worker last used"}},
		},
	} {
		got := FromRecord(saved.Record())
		if got.memoryNote != note || !got.Deaths[0].Inferred {
			t.Errorf("%s: got note %q and death %+v", name, got.memoryNote, got.Deaths[0])
		}
	}
}
