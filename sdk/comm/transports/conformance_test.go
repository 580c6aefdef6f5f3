// These tests are not beside their transports, because package conformance depends on most of gdask.
// Go would compile all of that again for each package that it imports and that has internal tests.
package transports_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/websocket"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/security"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestTCP_Conformance(t *testing.T) {
	conformance.Transport(t, func(*testing.T) (comm.Transport, string) { return comm.TCP(), "127.0.0.1:0" })
}

func TestUnix_Conformance(t *testing.T) {
	conformance.Transport(t, func(*testing.T) (comm.Transport, string) { return comm.Unix(), "" })
}

func TestTLS_Conformance(t *testing.T) {
	certificates := temporaryCertificates(t)
	conformance.Transport(t, func(*testing.T) (comm.Transport, string) { return comm.TLS().WithTLS(certificates), "127.0.0.1:0" })
}

func TestWS_Conformance(t *testing.T) {
	conformance.Transport(t, func(*testing.T) (comm.Transport, string) { return websocket.WS(), "127.0.0.1:0" })
}

func TestWSS_Conformance(t *testing.T) {
	certificates := temporaryCertificates(t)
	conformance.Transport(t, func(*testing.T) (comm.Transport, string) {
		return websocket.WSS().WithTLS(certificates), "127.0.0.1:0"
	})
}

func temporaryCertificates(t *testing.T) *security.TLS {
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
