package conformance

import (
	"net"
	"testing"

	"golang.org/x/net/nettest"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/conformance/suite"
)

// Transport tests a transport. newTransport must return a new transport and an address
// that supports several concurrent listeners, such as one with port 0. It should register
// its cleanup with t.
func Transport(t *testing.T, newTransport func(t *testing.T) (comm.Transport, string)) {
	t.Helper()

	for _, rule := range suite.TransportRules() {
		t.Run(rule.Name, func(t *testing.T) {
			transport, address := newTransport(t)
			rule.Check(t, transport, address)
			if t.Failed() {
				t.Logf("rule: %s", rule.Why)
			}
		})
	}

	t.Run("nettest", func(t *testing.T) {
		nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
			transport, address := newTransport(t)
			near, far, stop := suite.ConnectTransport(t, transport, address)
			return near, far, stop, nil
		})
	})
}
