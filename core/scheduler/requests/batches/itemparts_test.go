package batches

import (
	"bytes"
	"context"
	"math/rand/v2"
	"testing"

	"github.com/gdask/gdask/core/scheduler/batch"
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
