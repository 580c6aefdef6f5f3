package memorynet

import (
	"net"
	"testing"

	"golang.org/x/net/nettest"
)

func TestConn_BehavesLikeASocket(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		client, server := newPair(loopback(1), loopback(2))
		stop := func() {
			client.Close()
			server.Close()
		}
		return client, server, stop, nil
	})
}
