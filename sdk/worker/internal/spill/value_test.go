package spill

import (
	"bytes"
	"testing"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A spilled value must not occupy memory while no task is reading it.
func TestValue_DroppedAfterLastReader(t *testing.T) {
	s := New(Settings{Dir: t.TempDir(), MaxInMemory: 10, Logger: hclog.NewNullLogger()})
	d := &state.Done{Key: wire.StrKey("x"), Data: bytes.Repeat([]byte("x"), 100), Nbytes: 100}
	if err := s.SpillLarge(d); err != nil {
		t.Fatal(err)
	}

	v, ok := d.Data.(*Value)
	if !ok {
		t.Fatalf("the result is a %T", d.Data)
	}

	v.Retain()
	v.Retain()

	for range 2 {
		if got, err := v.Load(); err != nil || len(got.([]byte)) != 100 || v.loaded == nil {
			t.Errorf("%v, %v", got, err)
		}
		v.Release()
	}
	if v.loaded != nil {
		t.Error("the value stays in memory")
	}

	v.Drop()
	if _, err := v.Load(); err == nil {
		t.Error("a dropped value can still be read")
	}
}
