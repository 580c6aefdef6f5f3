package failure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/wire"
)

// failing returns a task that failed at the given Unix second.
func failing(key, client, text string, second int) *Task {
	return NewTask(&Cause{Key: wire.StrKey(key), ExceptionText: text}, time.Unix(int64(second), 0), client, nil)
}

func TestLog_GroupsEqualFailures(t *testing.T) {
	var l Logger
	messages, counted := 0, 0
	note := func(ms ...*Message) {
		for _, m := range ms {
			if m != nil {
				messages++
				counted += m.Count
			}
		}
	}

	for i := range 100_000 { // spread over 100s
		task := failing(fmt.Sprint("load-", i), "c", fmt.Sprintf("no file %d\nmore", i), i/1000)
		note(l.Add(task))
		if i%250 == 0 {
			note(l.Due(task.At)...)
		}
	}

	note(l.Flush(time.Unix(101, 0))...)
	if counted != 100_000 || messages > 10 {
		t.Errorf("%d messages about %d failures", messages, counted)
	}
}

func TestLog_NewFailuresImmediately(t *testing.T) {
	var l Logger
	for _, task := range []*Task{
		failing("a-1", "c", "no file", 0), failing("b-1", "c", "no file", 0), failing("a-2", "d", "no file", 0), failing("a-3", "c", "no memory", 0),
	} {
		if m := l.Add(task); m == nil || m.Count != 1 || m.Task != task {
			t.Errorf("%v: %+v", task.Key, m)
		}
	}

	if m := l.Add(failing("a-4", "c", "no file", 1)); m != nil {
		t.Errorf("an equal one has a message of its own: %+v", m)
	}
	if ms := l.Due(time.Unix(3, 0)); len(ms) != 1 || ms[0].Count != 1 || ms[0].Since != 3*time.Second {
		t.Errorf("%+v", ms)
	}

	l.Due(time.Unix(1000, 0))
	if m := l.Add(failing("a-5", "c", "no file", 1001)); m == nil {
		t.Error("a failure long after the others is not logged at once")
	}
}

func TestLog_RateLimited(t *testing.T) {
	text := func(i int) string { return strings.Repeat("x", i%1000) }
	for name, test := range map[string]struct {
		key  func(i int) string
		most int
	}{
		"one function":   {func(int) string { return "load" }, 2 * (maxCauses + 1)},
		"many functions": {text, 2 * (maxKinds + 1)},
	} {
		var l Logger
		messages, counted := 0, 0
		for i := range 10_000 {
			if m := l.Add(failing(test.key(i), "c", text(i), 0)); m != nil {
				messages++
				counted += m.Count
			}
		}

		for _, m := range l.Flush(time.Unix(1, 0)) {
			messages++
			counted += m.Count
		}
		if messages > test.most || counted != 10_000 {
			t.Errorf("%s: %d messages about %d failures", name, messages, counted)
		}
	}
}

func TestLog_ExpectedFailuresHideNoOthers(t *testing.T) {
	var l Logger
	for i := range 2 * maxKinds {
		task := failing(fmt.Sprintf("load%c-1", 'a'+i%26), fmt.Sprint("client ", i), "no such user", 0)
		task.IsExpected = true
		l.Add(task)
	}

	for _, task := range []*Task{failing("loada-2", "client 0", "no such user", 0), failing("save-1", "client 0", "disk full", 0)} {
		if m := l.Add(task); m == nil || m.Task != task || m.Others {
			t.Errorf("%v: %+v", task.Key, m)
		}
	}
}

func TestNewTask_ExpectsOnlyAProgramsOwnErrors(t *testing.T) {
	own := errors.New("no such user")
	if err := knownerrors.Register(fmt.Sprintf("users.%p", own), own); err != nil {
		t.Fatal(err)
	}

	for err, want := range map[error]bool{
		errors.Join(own, knownerrors.ErrPermanent): true,
		errors.New("unregistered"):                 false,
		errors.Join(io.EOF, fs.ErrNotExist, context.DeadlineExceeded, knownerrors.ErrPermanent): false,
	} {
		if got := NewTask(&Cause{KnownErrors: knownerrors.Encode(err)}, time.Time{}, "", nil).IsExpected; got != want {
			t.Errorf("%q: got %v", err, got)
		}
	}
}

func TestNewTask_ExpectsNoErrorOfAnotherLanguage(t *testing.T) {
	for _, class := range []string{"ValueError", "pricing.QuotaError", "io.UnsupportedOperation"} {
		known := msgp.AppendBytes(msgp.AppendString(msgp.AppendMapHeader(nil, 1), class), nil)
		if NewTask(&Cause{KnownErrors: known}, time.Time{}, "", nil).IsExpected {
			t.Errorf("%s counts as expected", class)
		}
	}
}
