package command

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

func TestRun_Shutdown(t *testing.T) {
	for name, c := range map[string]struct {
		script string // %d is the sentinel
		want   error
	}{
		"only the worker":    {": %d", nil},
		"every process":      {"trap 'exit 0' TERM; kill %d $$", ErrInterrupted},
		"failure":            {": %d; exit 1", ErrInterrupted},
		"checkpoint request": {"kill -USR1 %d", nil},
	} {
		r := newRunner(t)
		outcome(t, r, shell("true"))
		r.BeginShutdown()

		spec := shell(fmt.Sprintf(c.script, r.shutdown.sentinel.pid))
		if err := r.Run(t.Context(), newCommand(spec, io.Discard, io.Discard)); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
		if got := outcome(t, r, shell("true")); got != "|" {
			t.Errorf("%s: the next command returned %q", name, got)
		}
	}
}

func TestRun_SignalsWithoutShutdown(t *testing.T) {
	for _, script := range []string{
		"kill %d",
		"kill -TSTP %d; kill -STOP %[1]d; kill -CONT %[1]d", // Slurm suspends and resumes the job
		"while grep -q sh /proc/%d/comm; do :; done",
	} {
		r := newRunner(t)
		outcome(t, r, shell("true"))
		r.killDelay = 100 * time.Millisecond

		if got := outcome(t, r, shell(fmt.Sprintf(script, r.shutdown.sentinel.pid))); got != "|" {
			t.Errorf("%s: got %q", script, got)
		}
	}
}

func TestRun_ExitsBeforeOthersAreSignalled(t *testing.T) {
	r := newRunner(t)
	outcome(t, r, shell("true"))
	sentinel := r.shutdown.sentinel.pid

	result := make(chan error, 1)
	go func() {
		spec := shell(fmt.Sprint("kill -CONT ", sentinel))
		result <- r.Run(t.Context(), newCommand(spec, io.Discard, io.Discard))
	}()

	testprofile.Eventually(t, "the runner has seen the exit and SIGCONT", func() bool {
		r.shutdown.sentinel.mu.Lock()
		defer r.shutdown.sentinel.mu.Unlock()
		return !r.shutdown.sentinel.continuedAt.IsZero()
	})
	r.BeginShutdown()
	_ = unix.Kill(sentinel, unix.SIGTERM)

	if err := <-result; !errors.Is(err, ErrInterrupted) {
		t.Errorf("got %v", err)
	}
}

func TestRun_ShutdownInterruptsJobStep(t *testing.T) {
	srun := t.TempDir() + "/srun"
	if err := os.Symlink("/bin/sh", srun); err != nil {
		t.Fatal(err)
	}

	r := newRunner(t)
	stop := onWrite(func(text string) {
		r.BeginShutdown()
		if pid, err := strconv.Atoi(text); err == nil {
			_ = unix.Kill(pid, unix.SIGTERM)
		}
	})

	spec := Spec{Args: []string{srun, "-c", "trap 'exit 0' TERM; echo $$; while :; do :; done"}}
	if err := r.Run(t.Context(), newCommand(spec, stop, io.Discard)); !errors.Is(err, ErrInterrupted) {
		t.Errorf("got %v", err)
	}
}

func TestRun_PreemptedStep(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	if err := os.Symlink("/bin/echo", dir+"/scontrol"); err != nil {
		t.Fatal(err)
	}

	for job, want := range map[string]error{"PreemptTime=None": nil, "PreemptTime=2020": ErrInterrupted} {
		for _, file := range []string{"", dir + "/stderr"} {
			cmd := newCommand(shell("echo '*** STEP 1.0 ON a CANCELLED AT 2020 ***' >&2"), io.Discard, io.Discard)
			cmd.Stderr = file
			cmd.Environment = []string{"SLURM_JOB_ID=" + job}

			if err := newRunner(t).Run(t.Context(), cmd); !errors.Is(err, want) {
				t.Errorf("%s, stderr %q: got %v", job, file, err)
			}
		}
	}
}

func TestRun_CancelledStepWithoutController(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	if err := os.Symlink("/bin/false", dir+"/scontrol"); err != nil {
		t.Fatal(err)
	}

	cmd := newCommand(shell("echo '*** STEP 1.0 ON a CANCELLED AT 2020 ***' >&2"), io.Discard, io.Discard)
	cmd.Environment = []string{"SLURM_JOB_ID=1"}

	err := newRunner(t).Run(t.Context(), cmd)
	if e, ok := errors.AsType[*Error](err); !ok || e.Status != "unfinished" {
		t.Errorf("got %v", err)
	}
}
