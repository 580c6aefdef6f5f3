package wire

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tinylib/msgp/msgp"
)

func TestHandshake_VersionNegotiation(t *testing.T) {
	for name, c := range map[string]struct{ theirs, theirOldest, ours, ourOldest, want int }{
		"the same":          {3, 1, 3, 1, 3},
		"they are newer":    {5, 2, 3, 1, 3},
		"they are older":    {2, 1, 3, 2, 2},
		"they are too new":  {5, 4, 3, 1, 0},
		"they are too old":  {1, 1, 3, 2, 0},
		"without an oldest": {1, 1, 1, 1, 1},
	} {
		got, err := negotiateVersion(c.theirs, c.theirOldest, c.ours, c.ourOldest)
		if got != c.want || (err == nil) != (c.want != 0) {
			t.Errorf("%s: %d, %v", name, got, err)
		}
	}
}

// handshakeWith sends a gdask handshake with the given versions to a new connection.
func handshakeWith(t *testing.T, version, oldest int) (*Conn, error) {
	t.Helper()

	near, far := net.Pipe()
	w := newFrameWriter()
	b := msgp.AppendMapHeader(w.begin(), 2)
	b = msgp.AppendInt(msgp.AppendString(b, "gdask"), version)
	w.end(msgp.AppendInt(msgp.AppendString(b, "gdask-oldest"), oldest))

	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = far.Write(w.out)
		_, _ = io.Copy(io.Discard, far)
	}()
	t.Cleanup(func() {
		_ = near.Close()
		_ = far.Close()
		<-done
	})
	return NewConn(context.Background(), near, Settings{})
}

func TestHandshake_VersionMismatchError(t *testing.T) {
	for _, c := range []struct {
		version, oldest int
		want            string
	}{{9, 7, "the peer supports 7 to 9, this program supports 1 to 1; upgrade this program"}, {9, 1, ""}} {
		conn, err := handshakeWith(t, c.version, c.oldest)
		if c.want == "" {
			if err != nil || conn.Peer().GDask != protocolVersion {
				t.Errorf("version %d: %v", c.version, err)
			}
			continue
		}

		var v *VersionError
		if !errors.As(err, &v) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("version %d: %v", c.version, err)
		}
	}
}

// lateExpiryConn delays the deadline that interrupts it, as a goroutine does that is scheduled late.
type lateExpiryConn struct{ net.Conn }

func (c lateExpiryConn) SetDeadline(at time.Time) error {
	if at.Equal(expiredDeadline) {
		<-time.After(time.Second)
	}
	return c.Conn.SetDeadline(at)
}

func TestHandshake_CancelledAsItCompletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()

		ctx, cancel := context.WithCancel(t.Context())
		err := NewPlainConn(lateExpiryConn{near}, Settings{}).establish(ctx, 0, func(context.Context) error {
			cancel()
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}

		time.AfterFunc(time.Minute, func() { _ = far.Close() })
		if _, err := near.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the established connection was interrupted: %v", err)
		}
	})
}
