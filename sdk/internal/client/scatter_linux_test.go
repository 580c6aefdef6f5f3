//go:build amd64 || arm64

package client

import (
	"bytes"
	"testing"
	"unsafe"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// The connections break twice: while a shared-memory value is in flight to a worker, and
// again before the scheduler is notified. Both requests are resent in full.
func TestScatter_BrokenConnections(t *testing.T) {
	text := bytes.Repeat([]byte("text"), 1<<18)
	value, err := task.EncodeValue(text)
	if err != nil {
		t.Fatal(err)
	}

	f := newFakeSchedulerOn(t, comm.TCP()) // only a real socket can pass shared memory
	c, _ := f.dial(Settings{})
	done := make(chan error, 1)
	go func() {
		_, err := c.Scatter(t.Context(), []Item{{Key: wire.StrKey("x"), Value: value, Nbytes: int64(len(text))}}, nil, 1)
		done <- err
	}()
	f.request("ncores_running").response <- map[string]any{f.l.ContactAddress(): 1}

	for _, breaks := range []bool{true, false} {
		toWorker := f.request("update_data")
		frame := toWorker.msg.(*wire.UpdateData).Data[0].Value.Frames[1]
		if !bytes.Equal(frame, text) || !sharedmemory.Contains(uintptr(unsafe.Pointer(unsafe.SliceData(frame)))) {
			t.Error("the value has another content, or was sent as bytes")
		}

		if breaks {
			f.breakConnections()
		}
		toWorker.response <- &wire.UpdateDataReply{Status: "OK"}
	}

	toScheduler := f.request("update_data")
	f.breakConnections()
	toScheduler.response <- nil // never delivered

	f.request("update_data").response <- map[string]any{"status": "OK"}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func (f *fakeScheduler) breakConnections() {
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, c := range f.conns {
		_ = c.Close()
	}
	f.conns = nil
}
