package wire

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestReader_DetectsDashboardAddress(t *testing.T) {
	for _, text := range []string{"HTTP/1.1 400 Bad Request\r\n", "GET /status HTTP/1.1\r\n"} {
		fr := frameReader{src: strings.NewReader(text), limits: Limits{}.withDefaults()}
		if _, _, err := fr.next(); !errors.Is(err, errUnexpectedHTTP) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// Every byte of a frame is writable, and neither writing nor appending affects another frame.
func TestReader_FramesOwnMemory(t *testing.T) {
	for _, n := range []int{0, 1, minRecycled - 1, minRecycled, minRecycled + 1, 3 << 20} {
		a, b := memoryFor(t, n), memoryFor(t, n)
		if len(a) != n || cap(a) != n {
			t.Fatalf("asked for %d bytes: %d, room for %d", n, len(a), cap(a))
		}

		for i := range a {
			a[i] = 1
			b[i] = 2
		}

		_ = append(a, 3)
		for i := range a {
			if a[i] != 1 || b[i] != 2 {
				t.Fatalf("byte %d of %d is %d and %d", i, n, a[i], b[i])
			}
		}
	}
}

// numbered is an infinite reader. Each 4 KiB block starts with the low byte of its index.
type numbered struct{ at int }

func (r *numbered) Read(p []byte) (int, error) {
	clear(p)
	for i := -r.at & 4095; i < len(p); i += 4096 {
		p[i] = byte((r.at + i) >> 12)
	}
	r.at += len(p)
	return len(p), nil
}

func TestReader_GrowsForLargeFrames(t *testing.T) {
	const n = readStep + 5<<20 + 1
	fr := frameReader{src: new(numbered)}
	f, err := fr.readFrame(n)
	if err != nil || len(f) != n {
		t.Fatalf("%d bytes of %d: %v", len(f), n, err)
	}

	for i := 0; i < n; i += 4096 {
		if f[i] != byte(i>>12) {
			t.Fatalf("byte %d is %d", i, f[i])
		}
	}
}

func memoryFor(tb testing.TB, n int) []byte {
	tb.Helper()
	b, err := frameMemory(n, n)
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

// BenchmarkFrameMemory compares recycled memory with make, both when frames are dropped
// immediately and when the last 8 are retained.
func BenchmarkFrameMemory(b *testing.B) {
	for _, size := range []int{1e6 + 1<<16, 10e6, 100e6} {
		from := make([]byte, size)
		for _, kept := range []int{1, 8} {
			for name, get := range map[string]func(int) []byte{
				"recycled": func(n int) []byte { return memoryFor(b, n) },
				"make":     func(n int) []byte { return make([]byte, n) },
			} {
				b.Run(fmt.Sprintf("%dMB/%dkept/%s", size/1e6, kept, name), func(b *testing.B) {
					b.SetBytes(int64(size))
					frames := make([][]byte, kept)
					for i := 0; b.Loop(); i++ {
						f := get(size)
						copy(f, from)
						frames[i%kept] = f
					}
				})
			}
		}
	}
}
