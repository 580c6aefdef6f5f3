package wire

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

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
