// Package transports provides the protocols available to every cluster component.
package transports

import (
	"os"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/comm/websocket"
)

// Builtin returns the built-in transports: tcp (the default), unix, tls, ws and wss.
func Builtin() []comm.Transport {
	return []comm.Transport{comm.TCP(), comm.Unix(), comm.TLS(), websocket.WS(), websocket.WSS()}
}

// Default returns a set of the built-in transports and the comm plugins running on this
// machine. It does not start any plugins.
func Default() (*comm.Set, error) {
	set, err := comm.NewSet(Builtin()...)
	if err != nil {
		return nil, err
	}
	return pluginsocket.FindRunning(os.Getenv).AddTo(set)
}
