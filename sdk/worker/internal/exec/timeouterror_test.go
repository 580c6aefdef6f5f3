package exec

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
)

func TestTimeout_ReportedOnce(t *testing.T) {
	r := &Run{msg: &wire.ComputeTask{Timeout: 1.5}}
	for _, c := range []struct {
		cause error
		want  string
	}{
		{nil, "timeout of 1.5 s exceeded"},
		{context.DeadlineExceeded, "timeout of 1.5 s exceeded"},
		{errors.New("gave up"), "timeout of 1.5 s exceeded: gave up"},
		{errors.New("timeout of 1.5 s exceeded: in a program host"), "timeout of 1.5 s exceeded: in a program host"},
		{errors.New("timeout of 1.5 s passed: in an older program"), "timeout of 1.5 s exceeded: in an older program"},
		{fmt.Errorf("worker class: %w", r.TimeoutError(nil)), "worker class: timeout of 1.5 s exceeded"},
	} {
		f := failureOf(r.TimeoutError(c.cause))
		if f.Text != c.want || !strings.Contains(f.Exception.Text(), "V"+c.want+"\n") {
			t.Errorf("cause %v: got %q and exception %q, want %q", c.cause, f.Text, f.Exception.Text(), c.want)
		}
		if known := errors.Join(knownerrors.Decode(f.KnownErrors)...); !errors.Is(known, context.DeadlineExceeded) {
			t.Errorf("cause %v: the client sees %v, want context.DeadlineExceeded", c.cause, known)
		}
	}
}

type panickingError struct{}

func (panickingError) Error() string { panic("broken Error method") }

func TestTimeout_PanickingError(t *testing.T) {
	r := &Run{msg: &wire.ComputeTask{Timeout: 1}}
	r.setResult(nil, r.TimeoutError(panickingError{}))
	if f := r.result.Failure; f == nil || !strings.Contains(f.Text, "broken Error method") {
		t.Errorf("got failure %+v, want one that reports the panic", f)
	}
}

func TestTimeoutError_CauseFromAnotherProcess(t *testing.T) {
	run := &Run{key: "own", msg: &wire.ComputeTask{Timeout: 1}}
	for key, want := range map[wire.Key]string{"own": "too slow", "other": "timeout of 1 s exceeded: too slow"} {
		hosted := &Run{key: key, msg: run.msg}
		sent := failureOf(hosted.TimeoutError(nil)).KnownErrors
		cause := knownerrors.Mark(errors.New("too slow"), errors.Join(knownerrors.Decode(sent)...))

		if got := run.TimeoutError(cause).Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestTimeoutError_IncludesClientNote(t *testing.T) {
	annotations, err := wire.OpaqueOf(map[string]any{"gdask-timeout-note": "it covers more"})
	if err != nil {
		t.Fatal(err)
	}

	r := &Run{msg: &wire.ComputeTask{Timeout: 1, Annotations: annotations}}
	const want = "timeout of 1 s exceeded (it covers more)"
	for _, cause := range []error{nil, r.TimeoutError(nil)} {
		if f := failureOf(r.TimeoutError(cause)); f.Text != want || !strings.Contains(f.Exception.Text(), want) {
			t.Errorf("cause %v: got %q and exception %q, want %q", cause, f.Text, f.Exception.Text(), want)
		}
	}
}
