package batches

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/gdask/gdask/cmd/gdask/batches/connect"
	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// moment is what a run has written to stdout when the command polls.
type moment struct {
	run    int64
	stdout string
}

// oneTask is a scheduler with a batch of one task. Each poll advances it to the next moment,
// and after the last one the task succeeds with the final output.
type oneTask struct {
	moments []moment
	final   string
}

func (f *oneTask) summary() batch.Summary {
	b := status.Batch{Number: 1, Name: "sh", Tasks: 1, State: status.BatchRunning, Running: 1}
	if len(f.moments) == 0 {
		b.State = status.BatchDone
		b.Running = 0
		b.Done = 1
	}
	return batch.Summary{Batch: b}
}

func (f *oneTask) serve(_ context.Context, op string, request []byte) ([]byte, error) {
	switch op {
	case batch.ListOp:
		f.moments = f.moments[1:]
		return batch.Serve(request, func(batch.ListRequest) ([]batch.Summary, error) { return []batch.Summary{f.summary()}, nil })

	case batch.LiveOp:
		return batch.Serve(request, func(r batch.LiveRequest) (wire.LiveOutput, error) {
			m := f.moments[0]
			if m.run == 0 {
				return wire.LiveOutput{}, errors.New("the worker is gone")
			}

			from := min(int(r.Stdout), len(m.stdout))
			to := len(m.stdout)
			if tail := to - wire.KeptOutput; tail > wire.KeptOutput && from < wire.KeptOutput {
				to = wire.KeptOutput
			} else if tail > wire.KeptOutput {
				from = max(from, tail)
			}

			return wire.LiveOutput{
				Run:    m.run,
				Stdout: wire.OutputChunk{Offset: int64(from), Data: []byte(m.stdout[from:to])},
			}, nil
		})
	}

	return batch.Serve(request, func(batch.TasksRequest) (batch.TasksPage, error) {
		switch {
		case len(f.moments) > 0:
			return batch.TasksPage{Next: 1}, nil
		case f.final == "":
			return batch.TasksPage{Next: 2}, nil
		}

		kept := wire.CapturedOutput{Data: []byte(cutMiddle(f.final)), Size: int64(len(f.final))}
		return batch.TasksPage{Next: 2, Tasks: []batch.Task{{Index: 1, State: batch.Done, Stdout: kept}}}, nil
	})
}

func cutMiddle(s string) string {
	if len(s) <= 2*wire.KeptOutput {
		return s
	}
	return s[:wire.KeptOutput] + s[len(s)-wire.KeptOutput:]
}

func TestOutput_LiveThenFinal(t *testing.T) {
	var b strings.Builder
	for i := 0; b.Len() < 3*wire.KeptOutput; i++ {
		b.WriteString(formatThousands(i) + "\n")
	}

	long := b.String()
	for name, c := range map[string]struct {
		task        oneTask
		want, notes string
		code        ExitCode
	}{
		"never seen running":   {oneTask{nil, "a\xff\x1b\r"}, "a\xff\x1b\r", "", 0},
		"in parts":             {oneTask{[]moment{{1, ""}, {1, "a"}, {1, "a"}, {0, ""}, {1, "abc"}}, "abcd"}, "abcd", "", 0},
		"long, read in time":   {oneTask{[]moment{{1, long[:900_000]}, {1, long[:1_200_000]}}, long}, long, "", 0},
		"long, read too late":  {oneTask{[]moment{{1, long}}, long}, cutMiddle(long), "--stdout", 1},
		"long, cut at the end": {oneTask{[]moment{{1, "0\n"}}, long}, cutMiddle(long), "cut after byte 524288", 1},
		"restart that repeats": {oneTask{[]moment{{1, "abc"}, {2, "a"}, {2, "abcd"}}, "abcde"}, "abcde", "restarted", 0},
		"restart that differs": {oneTask{[]moment{{1, "abc"}, {2, "a"}, {2, "ax"}}, "axy"}, "abcaxy", "starts over", 1},
		"long restart":         {oneTask{[]moment{{1, long[:600_000]}, {2, "0\n"}}, "0\n1"}, long[:600_000] + "0\n1", "starts over", 1},
		"unseen restart":       {oneTask{[]moment{{1, "abc"}}, "xyz!"}, "abcxyz!", "starts over", 1},
		"shorter last attempt": {oneTask{[]moment{{1, "abc"}}, "ab"}, "abcab", "starts over", 1},
		"silent last attempt":  {oneTask{[]moment{{1, "abc"}}, ""}, "abc", "starts over", 1},
	} {
		t.Run(name, func(t *testing.T) {
			var out, notes bytes.Buffer
			cmd := &command{
				Program: &operate.Program{Out: textutil.NewSafeWriter(&out), Err: textutil.NewSafeWriter(&notes)},
				session: &connect.Session{Batches: c.task.serve},
			}

			b := c.task.summary()
			p := cmd.newPrinter(&b)
			p.live = true
			p.exact = true

			err := cmd.awaitOne(t.Context(), &b, p)
			if code, ok := errors.AsType[ExitCode](err); code != c.code || (err != nil && !ok) {
				t.Errorf("got %v, want exit code %d", err, c.code)
			}
			if out.String() != c.want {
				t.Errorf("stdout has %d bytes, want %d: %.40q", out.Len(), len(c.want), &out)
			}
			if !strings.Contains(notes.String(), c.notes) || (c.notes == "" && notes.Len() > 0) {
				t.Errorf("stderr is %q, want %q", &notes, c.notes)
			}
		})
	}
}

func TestOutput_EscapesAllButColors(t *testing.T) {
	const (
		input = "\x1b[1;31m数\x1b[0m\x1b[K\r\tb\x1b]0;title\a\x1b[2J\xff\u202e\n\xe6"
		want  = "\x1b[1;31m数\x1b[0m\x1b[K\r\tb" + `\x1b]0;title\a\x1b[2J\xff\u202e` + "\n" + `\xe6`
	)

	for split := range len(input) {
		var out bytes.Buffer
		s := screen{stdout: sink{w: &out, terminal: true}}
		err := errors.Join(s.write(&s.stdout, []byte(input[:split])), s.write(&s.stdout, []byte(input[split:])))
		s.finish()
		if err != nil || out.String() != want {
			t.Errorf("split at %d: got %q, %v", split, &out, err)
		}
	}
}

func TestOutput_ExcludesProgressBar(t *testing.T) {
	var out bytes.Buffer
	terminal := sink{w: &out, terminal: true, width: func() int { return 80 }}
	s := screen{stdout: terminal, stderr: terminal, hasBar: true}
	all := []batch.Summary{{Name: "scans", Tasks: 10, Done: 4, Failed: 1, Running: 2, SecondsLeft: 70}}
	for _, data := range []string{"one\n", "tw", "o\n"} {
		s.showProgress(all)
		if err := s.write(&s.stdout, []byte(data)); err != nil {
			t.Fatal(err)
		}
	}

	s.showProgress(all)
	s.finish()

	var visible string
	for line := range strings.Lines(out.String()) {
		visible += line[strings.LastIndex("\r\x1b[K"+line, "\r\x1b[K"):]
	}
	if visible != "one\ntwo\n" || strings.Count(out.String(), "5/10, 1 failed") != 3 ||
		!strings.Contains(out.String(), "2 running, 1m10s left") {
		t.Errorf("the terminal received %q", &out)
	}
}
