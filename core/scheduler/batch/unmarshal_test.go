package batch

import (
	"context"
	"testing"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
)

func TestUnmarshal_Times(t *testing.T) {
	// Each of the three encodings, and a payload that starts like a map.
	for _, want := range []time.Time{time.Unix(1<<30, 0), time.Unix(1<<30, 1<<29), {}} {
		var got Task
		err := Unmarshal(must(msgpack.Marshal(Task{Index: 3, Started: want})), &got)
		if err != nil || got.Index != 3 || !got.Started.Equal(want) {
			t.Errorf("got %v, %v; want %v", got.Started, err, want)
		}
	}
}

func FuzzServe(f *testing.F) {
	const hugeRows = "\x81\xa4rows\xc6\x10\x00\x00\x00"
	const hidden = "\x80\xa5Items" + hugeRows

	f.Add(must(msgpack.Marshal(SubmitRequest{ID: "id", Identity: map[string]string{"a": "b"}})))
	f.Add([]byte("\x81\xa5Needs" + testalloc.HugeArray))
	f.Add([]byte("\x81\xa5Items" + hugeRows))
	f.Add([]byte("\x81\xa5Items\x81\xa6ranges" + testalloc.HugeArray))
	f.Add([]byte("\x82\xa8Identity\xc7" + string(rune(len(hidden))) + "\xff" + hidden + "\xa1x\x00"))
	f.Add([]byte("\x81\xa8Identity\xd7\xff\xdf\x00\x10\x00\x00\x00\x00\x00"))

	f.Fuzz(func(t *testing.T, data []byte) {
		testalloc.Check(t, len(data), func() {
			_, _ = Serve(data, func(SubmitRequest) (Submitted, error) { return Submitted{}, nil })
		})
	})
}

func FuzzResponse(f *testing.F) {
	f.Add(must(msgpack.Marshal(Definition{Items: Items{Columns: 1, Rows: []byte("a\x00")}, TotalBytes: 2})))
	f.Add(must(msgpack.Marshal(Definition{Items: Items{Rows: []byte("a\x00")}, TotalBytes: 1 << 30})))
	f.Add(must(msgpack.Marshal(Definition{TotalBytes: -1})))
	f.Add([]byte("\x81\xabColumnNames" + testalloc.HugeArray))

	f.Fuzz(func(t *testing.T, data []byte) {
		responses := [][]byte{data, nil} // the second ends a list that has more parts
		client := Client(func(context.Context, string, []byte) ([]byte, error) {
			next := responses[0]
			responses = responses[1:]
			return next, nil
		})

		testalloc.Check(t, len(data), func() { _, _ = client.Definition(t.Context(), DefinitionRequest{}) })
	})
}
