package wire

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

// damagingReader flips a bit of the byte at an offset.
type damagingReader struct {
	io.Reader
	offset int
}

func (r *damagingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if r.offset >= 0 && r.offset < n {
		b[r.offset] ^= 1
	}
	r.offset -= n
	return n, err
}

func TestChecksum_DetectsDamage(t *testing.T) {
	for name, c := range map[string]struct {
		size, damagedAt int
		otherHost       bool
		want            error
	}{
		"intact":            {1 << 20, -1, true, nil},
		"intact and small":  {100, -1, true, nil},
		"damaged":           {1 << 20, 500_000, true, ErrChecksum},
		"damaged and small": {1000, 500, true, ErrChecksum},
		"on the same host":  {1 << 20, -1, false, nil},
	} {
		t.Run(name, func(t *testing.T) {
			requester, holder := tcpPair(t, Settings{})
			requester.relayed = c.otherHost
			requester.writer.peer = readsAll
			requester.reader.src = &damagingReader{Reader: requester.reader.src, offset: c.damagedAt}
			value := BytesOpaque(bytes.Repeat([]byte{7}, c.size))

			for range 2 { // the connection stays usable
				served := make(chan error, 1)
				go func() {
					in, err := holder.Recv()
					if err == nil {
						data := DataMap{{Key: StrKey("x"), Value: value}}
						err = holder.SendValue(&GetDataReply{Status: "OK", Data: data, Checksum: in.Msgs[0].(*GetData).Checksum})
					}
					served <- err
				}()

				var reply GetDataReply
				err := requester.getData("holder", GetData{Keys: KeySet{StrKey("x")}, Checksum: true}, &reply)
				if err := <-served; err != nil {
					t.Fatal(err)
				}
				if !errors.Is(err, c.want) || reply.Checksum != c.otherHost {
					t.Fatalf("got %v and checksum %v, want %v", err, reply.Checksum, c.want)
				}
				if err != nil {
					return
				}
				if !bytes.Equal(reply.Data[0].Value.Raw, value.Raw) {
					t.Fatal("the value changed")
				}
			}
		})
	}
}
