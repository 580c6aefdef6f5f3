package batch

import (
	"bytes"
	"context"
	"testing"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
)

func TestSubmit_LongListToOlderScheduler(t *testing.T) {
	rows := bytes.Repeat([]byte("a\x00"), partSize)
	older := Client(func(_ context.Context, _ string, encoded []byte) ([]byte, error) {
		return Serve(encoded, func(r SubmitRequest) (Submitted, error) {
			if len(r.Needs) > 0 {
				return Submitted{}, knownerrors.ErrUnknownOperation
			}
			return Submitted{Changed: len(r.Items.Rows)}, nil
		})
	})

	s, err := older.Submit(t.Context(), &SubmitRequest{Items: Items{Columns: 1, Rows: rows}})
	if err != nil || s.Changed != len(rows) {
		t.Errorf("the scheduler got %d of %d bytes: %v", s.Changed, len(rows), err)
	}
}
