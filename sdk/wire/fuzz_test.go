package wire

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/testing/testalloc"
)

// FuzzRecv feeds arbitrary input to Recv. Any message that decodes must survive a round trip.
func FuzzRecv(f *testing.F) {
	for _, name := range goldenNames(f) {
		f.Add(golden(f, name))
	}

	f.Add(encoded(f, benchCompute(), benchFinished(), benchInMemory()))
	c, m := newMemoryConn(nil)
	c.ReadLargeValues()

	if err := c.SendBatch([]Msg{&ComputeTask{Key: StrKey("a"), RunSpec: listWithText(strings.Repeat("t", minFramed), "text")}}); err != nil {
		f.Fatal(err)
	}

	f.Add(m.out.Bytes())

	f.Fuzz(func(t *testing.T, data []byte) {
		c, _ := newMemoryConn(data)
		c.reader.limits = Limits{MaxFrames: 64, MaxFrameBytes: 1 << 20, MaxBytes: 1 << 20, MaxHeaderBytes: 1 << 20, MaxDepth: 64}

		for {
			in, err := c.Recv()
			if err != nil {
				return
			}

			again, m := newMemoryConn(nil)
			again.ReadLargeValues()
			if err := resend(again, in); err != nil {
				t.Fatalf("understood but not sendable: %v", err)
			}

			back, _ := newMemoryConn(m.out.Bytes())
			second, err := back.Recv()
			if err != nil {
				t.Fatalf("sent but not understood: %v\n%x", err, m.out.Bytes())
			}
			if len(second.Msgs) != len(in.Msgs) || second.Batch != in.Batch {
				t.Fatalf("%d messages became %d", len(in.Msgs), len(second.Msgs))
			}
		}
	})
}

// FuzzKey checks that canonicalizing a key is idempotent.
func FuzzKey(f *testing.F) {
	for _, k := range []Key{StrKey("x"), BytesKey([]byte{1}), IntKey(-200), FloatKey(2.5), TupleKey(StrKey("x"), TupleKey(IntKey(1<<40)))} {
		f.Add([]byte(k))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		k, rest, err := ParseKey(data)
		if err != nil {
			return
		}
		if len(rest) > len(data) {
			t.Fatal("more bytes left than there were")
		}

		again, rest, err := ParseKey([]byte(k))
		if err != nil || len(rest) != 0 || again != k {
			t.Fatalf("%x became %x with %d bytes left: %v", string(k), string(again), len(rest), err)
		}
		_ = k.String()
	})
}

// FuzzHandshake feeds arbitrary input to the handshake.
func FuzzHandshake(f *testing.F) {
	f.Add(golden(f, "handshake"))
	f.Add([]byte("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, _ := newMemoryConn(data)
		if c.readHandshake() == nil && c.peer.GDask != (c.writer.peer == readsAll) {
			t.Fatalf("%+v gets the encodings %v", c.peer, c.writer.peer)
		}
	})
}

// FuzzPart splits values that have frames. Each part must refer only to its own frames.
func FuzzPart(f *testing.F) {
	header := append([]byte("\x81\xae"), "num-sub-frames\x01"...)
	f.Add([]byte(serializedFirst), header, []byte("x"))
	f.Add(append([]byte("\x92\xc0"), serializedFirst...), header, []byte("x"))

	f.Fuzz(func(t *testing.T, raw, first, second []byte) {
		if checkValue(raw, defaultMaxDepth) != nil {
			return
		}

		d := newDecoder()
		d.startValue(Opaque{Raw: raw, Frames: [][]byte{first, second}})
		o := Opaque{Raw: raw}
		d.detach(&o)

		if d.err != nil {
			return
		}
		if rest, err := skip(o.Raw); err != nil || len(rest) > 0 {
			t.Fatalf("not one value any more: %x", o.Raw)
		}

		_, _, err := rebase(nil, o.Raw, func(i int) (int, error) {
			if i < 0 || i >= len(o.Frames) {
				t.Fatalf("points to frame %d of %d", i, len(o.Frames))
			}
			return i, nil
		}, 0)
		if err != nil && len(o.Frames) > 0 {
			t.Fatal(err)
		}
	})
}

// FuzzSkip compares skip with msgp's implementation on untrusted input.
func FuzzSkip(f *testing.F) {
	f.Add([]byte{0x93, 1, 0xa1, 'x', 0xc0})

	f.Fuzz(func(t *testing.T, data []byte) {
		mine, err := skip(data)
		if err != nil {
			return
		}

		theirs, err := msgp.Skip(data)
		if err != nil || !bytes.Equal(mine, theirs) {
			t.Fatalf("left %x, msgp leaves %x (%v)", mine, theirs, err)
		}
	})
}

// The tasks of a collection differ only in their indices, and must share a group and a prefix.
func FuzzKeyNames(f *testing.F) {
	for _, name := range []string{"sum-1a2b", "<lambda>-1", "_(", "é-x", "-"} {
		f.Add(name, uint16(1))
		f.Add(name, uint16(40_000))
	}

	f.Fuzz(func(t *testing.T, part string, count uint16) {
		name := strings.Repeat(part[:min(len(part), 20)], int(count))
		a := TupleKey(StrKey(name), IntKey(0))
		b := TupleKey(StrKey(name), IntKey(1))
		if (name != "" && a.Group() != name) || a.Group() != b.Group() || a.Prefix() == "" {
			t.Errorf("%v has group %.50q and prefix %.50q", a, a.Group(), a.Prefix())
		}
		if text := fmt.Sprint(a); len(text) > maxShortKey || text == fmt.Sprint(b) ||
			(len(a.String()) <= maxShortKey && text != a.String()) {
			t.Errorf("%.50q is printed as %.2000q", name, text)
		}
	})
}

func FuzzPlain(f *testing.F) {
	const placeholder = "\x81\xae" + serializedMark + "\x01"
	const header = "\x83\xaaserializer\xa5gdask\xa4type\xa6[]int8\xaenum-sub-frames"
	f.Add([]byte(placeholder), []byte(header+"\x01"), []byte("data"))
	f.Add([]byte(placeholder), []byte(header+"\xce\x10\x00\x00\x00"), []byte("data"))
	f.Add([]byte(placeholder), []byte(framedHeader+"\x01"), []byte(testalloc.HugeArray))

	f.Fuzz(func(t *testing.T, raw, head, data []byte) {
		testalloc.Check(t, len(raw)+len(head)+len(data), func() {
			if o, err := DecodeFrames([][]byte{raw, head, data}); err == nil {
				_, _ = o.Msgpack()
			}
		})
	})
}
