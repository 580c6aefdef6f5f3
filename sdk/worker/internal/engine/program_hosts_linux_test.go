package engine

import (
	"reflect"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker/options"
)

func TestProgramHost_IdleTimeout(t *testing.T) {
	_, w, _ := startWithPrograms(t, Settings{StartOptions: options.StartOptions{
		Options: options.Options{Tuning: options.Tuning{ProgramIdleTimeout: time.Nanosecond}},
	}})

	pid, err := task.DecodeValue(callOther(t, w, "pid"), reflect.TypeFor[int]())
	if err != nil {
		t.Fatal(err)
	}

	process, err := unix.PidfdOpen(pid.(int), 0)
	if err == unix.ESRCH { //nolint:errorlint // already exited
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(process) }()

	done := []unix.PollFd{{Fd: int32(process), Events: unix.POLLIN}}
	for err = unix.EINTR; err == unix.EINTR; { //nolint:errorlint // system calls return unwrapped errors
		_, err = unix.Poll(done, 20_000)
	}
	if err != nil || done[0].Revents == 0 {
		t.Errorf("the program goes on: %v", err)
	}
}
