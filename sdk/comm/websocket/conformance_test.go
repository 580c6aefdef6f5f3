package websocket_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/websocket"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/security"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestConformance_WS(t *testing.T) {
	conformance.Transport(t, func(*testing.T) (comm.Transport, string) { return websocket.WS(), "127.0.0.1:0" })
}

func TestConformance_WSS(t *testing.T) {
	certificates := temporary(t)
	conformance.Transport(t, func(*testing.T) (comm.Transport, string) {
		return websocket.WSS().WithTLS(certificates), "127.0.0.1:0"
	})
}

// temporary returns freshly generated certificates.
func temporary(t testing.TB) *security.TLS {
	t.Helper()

	o, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	certificates, err := o.TLS(security.Worker)
	if err != nil {
		t.Fatal(err)
	}
	return certificates
}
