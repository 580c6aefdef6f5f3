package plugins

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/worker"
)

func TestLifetime_Staggered(t *testing.T) {
	l := Lifetime{Duration: time.Hour, Stagger: 10 * time.Minute}
	for r, want := range map[float64]time.Duration{0: 50 * time.Minute, 0.5: time.Hour, 0.75: 65 * time.Minute} {
		if got := l.random(r); got != want {
			t.Errorf("next(%v) is %v, want %v", r, got, want)
		}
	}
	if got := (Lifetime{Duration: time.Minute, Stagger: time.Hour}).random(0); got != 0 {
		t.Errorf("a stagger longer than the duration gives %v", got)
	}
}

func TestLifetime_WorkersGetEarliestExpiry(t *testing.T) {
	for _, c := range []struct{ lifetime, limit, slurm, want time.Duration }{
		{}, {time.Hour, 0, 0, time.Hour}, {3 * time.Hour, 2 * time.Hour, 0, 2 * time.Hour}, {0, 5 * time.Hour, 4 * time.Hour, 4 * time.Hour},
	} {
		t.Setenv("SLURM_JOB_END_TIME", strconv.FormatInt(time.Now().Add(c.slurm).Unix(), 10))
		classes, err := NewWorkerClasses(Settings{Lifetime: Lifetime{Duration: c.lifetime}, Logger: hclog.NewNullLogger()})
		if err != nil {
			t.Fatal(err)
		}

		o := classes.newWorkerDeadline(c.limit).addTo(worker.StartOptions{})
		if o.Lifetime.Round(time.Hour) != c.want || max(time.Until(o.StopsAt), 0).Round(time.Hour) != c.want {
			t.Errorf("%+v: lifetime %v, stops at %v", c, o.Lifetime, o.StopsAt)
		}
		if err := classes.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// Any other failure to stop or restart an expired worker is logged.
func TestLifetime_QuietCloseDuringRetirement(t *testing.T) {
	for _, restart := range []bool{true, false} {
		for _, closes := range []bool{true, false} {
			var log bytes.Buffer
			h, err := NewWorkerClasses(Settings{
				Lifetime: Lifetime{Duration: time.Nanosecond, Restart: restart},
				Logger:   hclog.New(&hclog.LoggerOptions{Level: hclog.Warn, Output: &log}),
			})
			if err != nil {
				t.Fatal(err)
			}

			w := &retiringWorker{requested: make(chan struct{}), fails: make(chan struct{}), done: make(chan struct{})}
			h.enforceLifetime(w, h.newWorkerDeadline(0))
			<-w.requested

			if !closes {
				close(w.done)
				close(w.fails)
				h.background.Wait()
			}
			if err := h.Close(t.Context()); err != nil {
				t.Error(err)
			}
			if warned := strings.Contains(log.String(), "after its lifetime"); warned == closes {
				t.Errorf("restart %v, closes %v: the log is %q", restart, closes, log.String())
			}
		}
	}
}

// retiringWorker cannot be stopped or restarted. Stop and Restart fail once fails is
// closed or their context is done.
type retiringWorker struct{ requested, fails, done chan struct{} }

func (w *retiringWorker) Name() string          { return "old" }
func (w *retiringWorker) Address() string       { return "tcp://127.0.0.1:1" }
func (w *retiringWorker) Pid() int              { return 1 }
func (w *retiringWorker) Done() <-chan struct{} { return w.done }
func (w *retiringWorker) Err() error            { return nil }

func (w *retiringWorker) Restart(ctx context.Context, _ string) error { return w.Stop(ctx, "") }

func (w *retiringWorker) Stop(ctx context.Context, _ string) error {
	close(w.requested)
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-w.fails:
		return errors.New("no memory left")
	}
}
