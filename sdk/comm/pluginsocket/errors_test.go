//go:build unix

package pluginsocket_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/sdk/comm"
)

// failing is a protocol whose failure mode is selected by the address.
type failing struct{}

var errCertificate = errors.New("bad certificate")

func (failing) Dial(ctx context.Context, address string) (net.Conn, error) {
	switch address {
	case "refused", "nothing":
		return nil, map[string]error{"refused": &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}}[address]
	case "fatal":
		return nil, &comm.FatalError{Err: errCertificate}
	case "slow":
		<-ctx.Done()
		return nil, ctx.Err()
	case "panic":
		panic("no such model")
	}
	return nil, &comm.AddressError{Address: address, Problem: "no such thing", Fix: "write refused"}
}

func (f failing) Listen(ctx context.Context, address string) (net.Listener, error) {
	_, err := f.Dial(ctx, address)
	return nil, err
}

func TestErrors_RoundTrip(t *testing.T) {
	transport, _ := serve(t, failing{})
	for name, call := range map[string]func(address string) error{
		"dial": func(a string) error {
			_, err := transport.Dial(t.Context(), a)
			return err
		},
		"listen": func(a string) error {
			_, err := transport.Listen(t.Context(), a)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			var timeout net.Error
			if err := call("refused"); !errors.Is(err, syscall.ECONNREFUSED) || !errors.As(err, &timeout) || timeout.Timeout() {
				t.Errorf("refused: %v", err)
			}

			var fatal *comm.FatalError
			if err := call("fatal"); !errors.As(err, &fatal) || err.Error() != errCertificate.Error() {
				t.Errorf("fatal: %v", err)
			}

			var address *comm.AddressError
			if err := call("x"); !errors.As(err, &address) || address.Address != "x" || address.Fix != "write refused" {
				t.Errorf("address: %v", err)
			}
			if err := call("panic"); err == nil || !strings.Contains(err.Error(), "no such model") {
				t.Errorf("panic: %v", err)
			}
			if err := call("nothing"); err == nil || !strings.Contains(err.Error(), "and no error") {
				t.Errorf("neither a result nor an error: %v", err)
			}
		})
	}

	ctx, cancel := context.WithCancel(t.Context())
	go cancel()
	if _, err := transport.Dial(ctx, "slow"); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}

func TestErrors_AddressInUse(t *testing.T) {
	transport, _ := serve(t, comm.TCP())
	ln, err := transport.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	if _, err := transport.Listen(t.Context(), ln.Addr().String()); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("got %v", err)
	}
}
