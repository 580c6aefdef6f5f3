package comm_test

import (
	"testing"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/security"
)

func TestTCP_Conformance(t *testing.T) {
	conformance.Transport(t, func(*testing.T) (comm.Transport, string) { return comm.TCP(), "127.0.0.1:0" })
}

func TestUnix_Conformance(t *testing.T) {
	conformance.Transport(t, func(*testing.T) (comm.Transport, string) { return comm.Unix(), "" })
}

func TestTLS_Conformance(t *testing.T) {
	o, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	certificates, err := o.TLS(security.Worker)
	if err != nil {
		t.Fatal(err)
	}
	conformance.Transport(t, func(*testing.T) (comm.Transport, string) { return comm.TLS().WithTLS(certificates), "127.0.0.1:0" })
}
