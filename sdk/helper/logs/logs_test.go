package logs_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/wire"
)

func TestLogger_KeepsNewestLines(t *testing.T) {
	var out bytes.Buffer
	l := logs.New(hclog.New(&hclog.LoggerOptions{Output: &out, Level: hclog.Warn}), "gdask.test", 3, nil)
	for _, text := range []string{"one", "two", "three", "four"} {
		l.Info(text)
	}

	l.Debug("not kept")
	l.Warn("five", "port", 1)

	lines := l.Lines()
	if len(lines) != 3 || !strings.HasSuffix(lines[0], " - gdask.test - WARNING - five port=1") ||
		!strings.HasSuffix(lines[2], " - INFO - three") {
		t.Errorf("kept %q", lines)
	}
	if a, b := logs.LevelOf(lines[0]), logs.LevelOf("printed - by a worker"); a != "WARNING" || b != "" {
		t.Errorf("levels %q and %q", a, b)
	}
	if got := out.String(); strings.Contains(got, "four") || !strings.Contains(got, "five: port=1") {
		t.Errorf("passed on %q", got)
	}
}

func TestLogger_DerivedSharesBuffer(t *testing.T) {
	var seen []logs.Line
	l := logs.New(hclog.NewNullLogger(), "x", 9, func(line logs.Line) { seen = append(seen, line) })
	l.Named("part").Error("broken")
	l.With("worker", "w1").Info("joined", "threads", 2)

	l.ResetNamed("other").Warn("slow")
	if lines := l.Newest(2); len(lines) != 2 || lines[0].Text != "slow" || !strings.HasPrefix(lines[1].Text, "joined") {
		t.Errorf("%v", lines)
	}
	if len(seen) != 3 || seen[0].Level != "ERROR" {
		t.Errorf("onLine got %v", seen)
	}
}

func TestReply_LineLimit(t *testing.T) {
	l := logs.New(hclog.NewNullLogger(), "x", 9, nil)
	l.Info("one")
	l.Info("two")

	for want, n := range map[int]any{1: 1, 2: nil} {
		request, err := wire.OpaqueOf(map[string]any{"n": n})
		if err != nil {
			t.Fatal(err)
		}

		rows, _ := l.Reply(request).([]any)
		if len(rows) != want || rows[0].([]any)[0] != "INFO" || !strings.HasSuffix(rows[0].([]any)[1].(string), "two") {
			t.Errorf("n is %v: %v", n, rows)
		}
	}
}

type writerFunc func(b []byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// A caller that waits for a line to be written must then be able to fetch it.
func TestLogger_StoresBeforeWriting(t *testing.T) {
	var l *logs.Logger
	kept := -1
	l = logs.New(hclog.New(&hclog.LoggerOptions{Output: writerFunc(func(b []byte) (int, error) {
		kept = len(l.Lines())
		return len(b), nil
	})}), "test", 10, nil)

	l.Warn("a line")
	if kept != 1 {
		t.Errorf("%d lines are kept when the line is written", kept)
	}
}
