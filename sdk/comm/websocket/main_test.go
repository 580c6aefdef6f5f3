package websocket_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/security"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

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
