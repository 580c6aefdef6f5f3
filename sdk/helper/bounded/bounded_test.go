package bounded

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
)

func TestGrow_EndsAtTotalWithFewCopies(t *testing.T) {
	for _, total := range []int{1, firstStep, firstStep + 1, growth*firstStep + 1, 5_000_003} {
		var b []byte
		copied := 0
		for len(b) < total {
			copied += len(b)
			b = Grow(b, 1, int64(total))
			b = b[:cap(b)]
		}

		if len(b) != total || copied > total/(growth-1) {
			t.Errorf("total %d: got %d bytes after copying %d", total, len(b), copied)
		}
	}
}

func TestGrow_BeyondTotal(t *testing.T) {
	for _, total := range []int64{-1, 0, 3} {
		if b := Grow([]byte("ab"), 10, total); string(b) != "ab" || cap(b) < 12 {
			t.Errorf("total %d: got %q with capacity %d", total, b, cap(b))
		}
	}
}

func TestReadFull_Sizes(t *testing.T) {
	data := bytes.Repeat([]byte("0123456"), 100_000)
	if got, err := ReadFull(bytes.NewReader(data), 600_000); err != nil || !bytes.Equal(got, data[:600_000]) {
		t.Errorf("got %d bytes, %v", len(got), err)
	}

	for _, sent := range []int{0, 10, firstStep} {
		testalloc.Check(t, sent, func() {
			if _, err := ReadFull(bytes.NewReader(data[:sent]), 1<<30); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("after %d bytes: got %v", sent, err)
			}
		})
	}
}

func TestCheckMsgpack_NamesDepthLimit(t *testing.T) {
	err := CheckMsgpack(append(bytes.Repeat([]byte{0x91}, 600), 0))
	if err == nil || !strings.Contains(err.Error(), "limit of 544 levels") {
		t.Errorf("got %v", err)
	}
}

func FuzzCheckMsgpack(f *testing.F) {
	f.Add([]byte("\x82\xa1a\x92\x01\xc0\xa1b\xc4\x01x"))
	f.Add([]byte(testalloc.HugeArray))
	f.Add(testalloc.NestedArrays(""))

	f.Fuzz(func(t *testing.T, data []byte) {
		if CheckMsgpack(data) == nil {
			testalloc.Check(t, len(data), func() { _, _, _ = msgp.ReadIntfBytes(data) })
		}
	})
}
