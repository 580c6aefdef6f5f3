package acceptedwork

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

// replying returns an Asker that gives the reports in order, and then fails.
func replying(reports ...Report) Asker {
	return func(context.Context, bool) (Report, error) {
		if len(reports) == 0 {
			return Report{}, io.EOF
		}
		r := reports[0]
		reports = reports[1:]
		return r, nil
	}
}

func TestWait(t *testing.T) {
	const notice = "gdask: waiting for 2 tasks to finish; interrupt to stop waiting\n"
	two, one := Report{Tasks: "2 tasks"}, Report{Tasks: "1 task"}
	for name, c := range map[string]struct {
		reports      []Report
		printed, err string
	}{
		"no work":           {[]Report{{}}, "", "<nil>"},
		"finishes":          {[]Report{two, one, {}}, notice, "<nil>"},
		"stuck":             {[]Report{two, {Tasks: "1 task", Problem: "no GPU"}}, notice, "dropping 1 task: no GPU"},
		"already shut down": {nil, "", "<nil>"},
		"scheduler stops":   {[]Report{two, one}, notice, "dropping 1 task: the scheduler stopped responding: EOF"},
	} {
		var out strings.Builder
		err := Wait(t.Context(), replying(c.reports...), &out)
		if out.String() != c.printed || fmt.Sprint(err) != c.err {
			t.Errorf("%s: printed %q and returned %v", name, &out, err)
		}
	}
}

func TestFinish_PanicOnlyCounts(t *testing.T) {
	cluster := new(int)
	Own(cluster, func(_ context.Context, wait bool) (Report, error) {
		if wait {
			return Report{}, nil
		}
		return Report{Tasks: "1 task"}, nil
	})

	defer func() {
		if err := Finish(cluster); recover() == nil || !errors.Is(err, ErrFailed) {
			t.Errorf("got %v", err)
		}
	}()
	panic("the program fails")
}

// lateSender's task reaches the scheduler only when it is awaited.
type lateSender struct{ hasArrived bool }

func (s *lateSender) AwaitConfirmation(context.Context) { s.hasArrived = true }

func TestFinish_CountsWhatOpenClientsHaveSent(t *testing.T) {
	sender := new(lateSender)
	AddSender(sender)
	defer RemoveSender(sender)

	cluster := new(int)
	Own(cluster, func(context.Context, bool) (Report, error) {
		if !sender.hasArrived {
			t.Error("the scheduler was asked first")
		}
		return Report{}, nil
	})
	if err := Finish(cluster); err != nil {
		t.Error(err)
	}
}
