package actorcall

import (
	"errors"
	"syscall"
	"testing"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/route"
)

func TestCanRepeat_Refusals(t *testing.T) {
	refused := &comm.DialError{Err: syscall.ECONNREFUSED}
	for name, test := range map[string]struct {
		err  error
		want bool
	}{
		"worker exited":        {refused, false},
		"firewall":             {errors.Join(refused, route.ErrBroken), true},
		"request rejected":     {&wire.RemoteError{}, false},
		"scheduler restarting": {&wire.RemoteError{KnownErrors: knownerrors.Encode(knownerrors.ErrNotHandled)}, true},
	} {
		if got := canRepeat(test.err, true); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
