package failure

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/wire"
)

func TestHistoryIsBoundedInBytes(t *testing.T) {
	h := NewHistory(1 << 20)
	text, traceback := "no"+strings.Repeat("ä", 1<<20), strings.Repeat("x", 1<<20)+"the end"
	for i := range 1000 {
		k := wire.StrKey(fmt.Sprint("k", i))
		h.Add(NewTask(&Cause{Key: k, ExceptionText: text, TracebackText: traceback}, time.Now(), "c", nil))
	}
	tasks, bytes := h.Newest(), 0
	for _, task := range tasks {
		bytes += len(task.ExceptionText) + len(task.TracebackText)
	}
	if len(tasks) < 100 || bytes > maxHistoryBytes || tasks[0].Key != wire.StrKey("k999") {
		t.Fatalf("%d tasks with %d bytes, the newest is %v", len(tasks), bytes, tasks[0].Key)
	}
	newest := tasks[0]
	if !strings.HasPrefix(newest.ExceptionText, "noä") || !utf8.ValidString(newest.ExceptionText) || !strings.HasSuffix(newest.TracebackText, "the end") {
		t.Errorf("a text is cut wrongly: %.20q, %.20q", newest.ExceptionText, newest.TracebackText)
	}
	if s := newest.Summary(); len(s) > 310 || !utf8.ValidString(s) || !strings.HasSuffix(s, "…") {
		t.Errorf("summary %q", s)
	}
}

// failing returns a task that failed at the given Unix second.
func failing(key, client, text string, second int) *Task {
	return NewTask(&Cause{Key: wire.StrKey(key), ExceptionText: text}, time.Unix(int64(second), 0), client, nil)
}

func TestEqualFailuresAreLoggedTogether(t *testing.T) {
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
	note(l.Rest(time.Unix(101, 0))...)
	if counted != 100_000 || messages > 10 {
		t.Errorf("%d messages about %d failures", messages, counted)
	}
}

func TestOtherFailuresAreLoggedAtOnce(t *testing.T) {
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

func TestMessagesAreFewHoweverDifferentTheFailuresAre(t *testing.T) {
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
		for _, m := range l.Rest(time.Unix(1, 0)) {
			messages++
			counted += m.Count
		}
		if messages > test.most || counted != 10_000 {
			t.Errorf("%s: %d messages about %d failures", name, messages, counted)
		}
	}
}
