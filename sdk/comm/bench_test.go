package comm_test

import (
	"io"
	"testing"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/security"
)

// BenchmarkBytes sends large blocks over an in-process connection for each protocol.
func BenchmarkBytes(b *testing.B) {
	o, err := security.Temporary()
	if err != nil {
		b.Fatal(err)
	}
	o.RequireEncryption = false

	set, err := comm.NewSet(comm.TCP(), comm.TLS(), comm.Unix())
	if err == nil {
		set, err = set.WithSecurity(o, security.Scheduler)
	}
	if err != nil {
		b.Fatal(err)
	}

	for _, address := range []string{"tcp://127.0.0.1:0", "tls://127.0.0.1:0", "unix://"} {
		scheme, _ := comm.Split(address, "")
		b.Run(scheme, func(b *testing.B) { benchmarkBytes(b, set, address) })
	}
}

func benchmarkBytes(b *testing.B, set *comm.Set, address string) {
	b.Helper()

	l, err := set.Listen(b.Context(), address)
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()

	block := make([]byte, 16<<20)
	b.SetBytes(int64(len(block)))

	done := make(chan error, 1)
	go func() {
		in, err := l.Accept()
		if err == nil {
			buffer := make([]byte, len(block))
			for range b.N {
				if _, err = io.ReadFull(in, buffer); err != nil {
					break
				}
			}
			_ = in.Close()
		}
		done <- err
	}()

	out, err := set.Dial(b.Context(), l.ContactAddress())
	if err != nil {
		b.Fatal(err)
	}
	defer out.Close()

	b.ResetTimer()
	for range b.N {
		if _, err := out.Write(block); err != nil {
			b.Fatal(err)
		}
	}

	if err := <-done; err != nil {
		b.Fatal(err)
	}
}
