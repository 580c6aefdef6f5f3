package wire

import (
	"errors"
	"testing"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
)

func TestRemoteError_KnownErrors(t *testing.T) {
	for legacyText, want := range map[string]error{
		`no operation "batches" on this scheduler`:                            knownerrors.ErrUnknownOperation,
		`no batch "worker: stopping"`:                                         knownerrors.ErrBatchNotFound,
		"worker: stopping":                                                    knownerrors.ErrWorkerStopping,
		"worker w cannot accept values while disconnected from its scheduler": knownerrors.ErrWorkerDisconnected,
		"worker 0: restart: process has exited and will not be restarted":     knownerrors.ErrProcessExited,
	} {
		for name, sent := range map[string]error{
			"older peer":    errors.New(legacyText),
			"same wording":  knownerrors.Mark(errors.New(legacyText), want),
			"other wording": knownerrors.Mark(errors.New("reworded"), want),
		} {
			got := FailureOf(sent).remote("op", "tcp://peer").Unwrap()
			if len(got) != 1 || !errors.Is(got[0], want) {
				t.Errorf("%s: got %v, want %v", name, got, want)
			}
		}
	}

	if got := FailureOf(errors.New("there is no batch size")).remote("op", "tcp://peer").Unwrap(); got != nil {
		t.Errorf("an unrelated error wraps %v", got)
	}
}
