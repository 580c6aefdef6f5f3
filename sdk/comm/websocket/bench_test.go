package websocket_test

import (
	"errors"
	"io"
	"testing"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/websocket"
)

// BenchmarkTransports compares client-to-server throughput over WebSocket and TCP.
// Servers send faster, since they do not mask.
func BenchmarkTransports(b *testing.B) {
	certificates := temporary(b)
	for _, t := range []comm.Transport{comm.TCP(), websocket.WS(), comm.TLS().WithTLS(certificates), websocket.WSS().WithTLS(certificates)} {
		b.Run(t.Scheme(), func(b *testing.B) {
			ln, err := t.Listen(b.Context(), "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			defer ln.Close()

			received := make(chan error, 1)
			go func() {
				c, err := ln.Accept()
				if err == nil {
					defer c.Close()
					buffer := make([]byte, 1<<20)
					for err == nil {
						_, err = c.Read(buffer)
					}
				}
				received <- err
			}()

			c, err := t.Dial(b.Context(), ln.Addr().String())
			if err != nil {
				b.Fatal(err)
			}

			data := make([]byte, 16<<20)
			b.SetBytes(int64(len(data)))

			for b.Loop() {
				if _, err := c.Write(data); err != nil {
					b.Fatal(err)
				}
			}

			_ = c.Close()
			if err := <-received; !errors.Is(err, io.EOF) {
				b.Error(err)
			}
		})
	}
}
