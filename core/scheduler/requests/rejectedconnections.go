package requests

import (
	"errors"
	"io"
	"net"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// logRefusal logs a failed handshake. A peer that stopped waiting for a paused scheduler looks the same as one
// that found no token to send: both hang up.
func logRefusal(l hclog.Logger, access *security.Access, peer net.Addr, err error) {
	refused, ok := errors.AsType[*wire.UnauthenticatedError](err)
	hungUp := ok && (errors.Is(refused, io.EOF) || errors.Is(refused, syscall.ECONNRESET))
	if hungUp && access.ShouldReport() {
		l.Warn("peer disconnected before authenticating; suppressing further warnings for one minute", "peer", peer,
			"reason", "it stopped waiting for the scheduler, or it has no token"+security.WhyOwnUserIsUnknown())
		return
	}
	wire.LogRefusal(l, access, peer, err)
}
