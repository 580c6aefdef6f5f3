package batches

import (
	"bytes"
	"context"
	"math/rand/v2"
	"testing"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
)

func TestUploads_RestartBetweenParts(t *testing.T) {
	rows := make([]byte, 3<<20+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(rows)

	var u uploads
	var received []byte
	calls := 0
	client := batch.Client(func(_ context.Context, _ string, encoded []byte) ([]byte, error) {
		if len(encoded) > 1<<20 {
			t.Errorf("a request has %d bytes", len(encoded))
		}

		calls++
		if calls == 3 {
			u.byID.Clear()
		}

		return batch.Serve(encoded, func(r *batch.SubmitRequest) (s batch.Submitted, err error) {
			s.MissingBytes, err = u.add(r)
			received = r.Items.Rows
			return s, err
		})
	})

	_, err := client.Submit(t.Context(), &batch.SubmitRequest{ID: "id", Items: batch.Items{Rows: rows}})
	if err != nil || !bytes.Equal(received, rows) || cap(received) != len(rows) {
		t.Errorf("received %d bytes in a buffer of %d: %v", len(received), cap(received), err)
	}
}

func TestUploads_AllocateAsPartsArrive(t *testing.T) {
	var u uploads
	r := &batch.SubmitRequest{ID: "id", Items: batch.Items{Rows: []byte("a")}, Part: &batch.Part{Total: batch.MaxItemBytes}}

	testalloc.Check(t, 1, func() {
		if missing, err := u.add(r); err != nil || missing != batch.MaxItemBytes-1 {
			t.Errorf("%d bytes are missing: %v", missing, err)
		}
	})
}
