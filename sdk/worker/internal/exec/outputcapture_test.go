package exec

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestCapture_HeadTailAndFollowers(t *testing.T) {
	stream := make([]byte, 9*captureLimit)
	_, _ = rand.NewChaCha8([32]byte{}).Read(stream)

	for _, size := range []int{0, 1, captureLimit, 2 * captureLimit, 2*captureLimit + 1, 3 * captureLimit, 3*captureLimit + 1, len(stream)} {
		for _, step := range []int{30_011, captureLimit, len(stream)} {
			flushedTo := int64(captureLimit)
			c := capture{flush: func(offset int64, chunk []byte) {
				if offset != flushedTo || !bytes.Equal(chunk, stream[offset:offset+captureLimit]) {
					t.Errorf("size %d, step %d: wrong chunk flushed at %d", size, step, offset)
				}
				flushedTo += captureLimit
			}}

			var followed []byte
			all := stream[:size]
			for at := 0; at < size; at += step {
				_, _ = c.Write(all[at:min(at+step, size)])
				followed = append(followed, c.since(int64(len(followed))).Data...)
			}

			if step <= captureLimit && !bytes.Equal(followed, all) {
				t.Errorf("size %d, step %d: the follower got %d bytes", size, step, len(followed))
			}

			for at := int64(0); at < int64(size); { // a follower that comes late
				chunk := c.since(at)
				if len(chunk.Data) == 0 || chunk.Offset < at || !bytes.HasPrefix(all[chunk.Offset:], chunk.Data) {
					t.Fatalf("size %d, step %d: wrong chunk of %d bytes at %d", size, step, len(chunk.Data), chunk.Offset)
				}
				at = chunk.Offset + int64(len(chunk.Data))
			}

			if int(flushedTo) < size-captureLimit || (size <= 2*captureLimit && flushedTo > captureLimit) {
				t.Errorf("size %d, step %d: flushed up to %d", size, step, flushedTo)
			}

			want := all
			if size > 2*captureLimit {
				want = append(bytes.Clone(all[:captureLimit]), all[size-captureLimit:]...)
			}

			got := c.close()
			_, _ = c.Write(stream) // must not change the outcome
			if got.Size != int64(size) || !bytes.Equal(got.Data, want) {
				t.Errorf("size %d, step %d: kept %d of %d bytes", size, step, len(got.Data), got.Size)
			}
		}
	}
}
