package requests

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

func TestLogRefusal_HangUpIsNotRejection(t *testing.T) {
	for want, reason := range map[string]error{"peer disconnected": io.EOF, "rejected": security.ErrOtherToken} {
		var logged strings.Builder
		log := hclog.New(&hclog.LoggerOptions{Output: &logged})
		o := security.Options{Token: strings.Repeat("a", 20)}

		logRefusal(log, o.Access(), &net.TCPAddr{}, &wire.UnauthenticatedError{Reason: reason})
		if !strings.Contains(logged.String(), want) {
			t.Errorf("logged %q, want %q", logged.String(), want)
		}
	}
}
