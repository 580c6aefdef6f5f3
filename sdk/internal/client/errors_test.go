package client

import (
	"regexp"
	"testing"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func TestTaskError_PanicLocation(t *testing.T) {
	panicked := func(f func()) (stack string) {
		defer func() {
			stack = task.NewPanicError(recover()).Stack // as workers do
		}()
		f()
		return ""
	}

	var none []int
	index := len(t.Name())
	want := regexp.MustCompile(`^task x: panic: odd \(.*errors_test\.go:\d+\)$`)
	for name, f := range map[string]func(){
		"a value":       func() { panic("odd") },
		"a wrong index": func() { none[index] = 1 },
	} {
		e := &TaskError{Key: wire.StrKey("x"), Message: "panic: odd", Stack: panicked(f)}
		if got := e.Error(); !want.MatchString(got) {
			t.Errorf("%s: %s\n%s", name, got, e.Stack)
		}
	}

	for _, stack := range []string{"", "Traceback (most recent call last):\n  File \"x.py\", line 1", "goroutine 1 [running]:\npanic(", "\npanic(\n\t\n"} {
		if got := (&TaskError{Key: wire.StrKey("x"), Message: "odd", Stack: stack}).Error(); got != "task x: odd" {
			t.Errorf("stack %q: %s", stack, got)
		}
	}
}
