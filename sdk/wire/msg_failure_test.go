package wire

import (
	"errors"
	"testing"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
)

func TestRemoteError_KnownErrors(t *testing.T) {
	for _, want := range []error{knownerrors.ErrUnknownOperation, knownerrors.ErrBatchNotFound, knownerrors.ErrWorkerStopping} {
		got := FailureOf(knownerrors.Mark(errors.New("reworded"), want)).remote("op", "tcp://peer").Unwrap()
		if len(got) != 1 || !errors.Is(got[0], want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}

	if got := FailureOf(errors.New("no batch size")).remote("op", "tcp://peer").Unwrap(); got != nil {
		t.Errorf("an unrelated error wraps %v", got)
	}
}
