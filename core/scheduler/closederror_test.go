package scheduler

import (
	"bytes"
	"testing"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
)

// Dask workers exit if a heartbeat fails with any other error.
func TestClosedError_PythonSeesLostConnection(t *testing.T) {
	if f := message.Failure(loop.ErrClosed); !bytes.Contains(f.Exception.Raw, []byte("ConnectionError")) {
		t.Errorf("the exception is %q", f.Exception.Raw)
	}
}
