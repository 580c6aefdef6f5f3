package comm

import (
	"net"
	"testing"
)

func TestLocalSocket_UsedOnSameHost(t *testing.T) {
	set, err := NewSet(TCP())
	if err != nil {
		t.Fatal(err)
	}

	for _, address := range []string{"tcp://127.0.0.1:0", "tcp://:0"} {
		l, err := set.Listen(t.Context(), address)
		if err != nil {
			t.Fatal(err)
		}

		for _, dial := range []func() (net.Conn, error){
			func() (net.Conn, error) { return set.Dial(t.Context(), l.ContactAddress()) },
			func() (net.Conn, error) { return TCP().Dial(t.Context(), l.Addr().String()) }, // a peer without Unix socket support
		} {
			c, err := dial()
			if err != nil {
				t.Fatal(err)
			}

			accepted, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if c.LocalAddr().Network() != accepted.LocalAddr().Network() || PeerHost(accepted) == "" || PeerHost(c) == "" {
				t.Errorf("%s: %v from %v, hosts %q and %q",
					address, accepted.LocalAddr().Network(), c.LocalAddr(), PeerHost(accepted), PeerHost(c))
			}
			_, _ = c.Close(), accepted.Close()
		}

		c, err := set.Dial(t.Context(), l.ContactAddress())
		if err != nil {
			t.Fatal(err)
		}
		if _, isUnix := c.(*net.UnixConn); !isUnix {
			t.Errorf("%s: the connection is a %T", address, c)
		}
		_ = c.Close()

		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if c := dialLocal(t.Context(), l.Addr().String()); c != nil {
			t.Errorf("%s: somebody listens after Close", address)
		}
	}
}

// The socket name may be held by a frozen process, or by one unrelated to gdask.
func TestLocalSocket_FallsBackToTCP(t *testing.T) {
	for name, response := range map[string]string{"frozen": "", "another protocol": "hello"} {
		tcp, err := TCP().Listen(t.Context(), "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer tcp.Close()

		other, err := new(net.ListenConfig).Listen(t.Context(), "unix", localName(tcp.Addr().String()))
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()

		if response != "" {
			go func() {
				if c, err := other.Accept(); err == nil {
					_, _ = c.Write([]byte(response))
				}
			}()
		}

		set, err := NewSet(TCP())
		if err != nil {
			t.Fatal(err)
		}

		c, err := set.Dial(t.Context(), "tcp://"+tcp.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()

		if _, isTCP := c.(*net.TCPConn); !isTCP {
			t.Errorf("%s: the connection is a %T", name, c)
		}
	}
}
