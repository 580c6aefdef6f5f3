package delivery

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
)

func TestRefusal_KeepsAdmissionError(t *testing.T) {
	rejection := &wire.AdmissionError{Plugin: "policy", Reason: "no programs"}
	call := Call(func(context.Context, wire.Msg, wire.Body) error {
		return &wire.RemoteError{ExceptionText: rejection.Error(), KnownErrors: knownerrors.Encode(rejection)}
	})

	err := call.retry(t.Context(), time.Minute, &Find{}, new(FindReply))
	if got, ok := errors.AsType[*wire.AdmissionError](err); !ok || *got != *rejection {
		t.Errorf("got %#v", err)
	}
}
