//go:build unix

package cluster

import (
	"context"
	"net"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/worker"
)

// responded waits for a byte from an address, ignoring cancellation.
var responded = gdask.Func[int]("clustertest.answered", func(address string) (int, error) {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	return c.Read(make([]byte, 1))
})

// TestExitReport_StoppedWorkerBlamesNoTask stops a frozen worker, which cannot
// notify the scheduler that it is closing.
func TestExitReport_StoppedWorkerBlamesNoTask(t *testing.T) {
	s := newStrictScheduler(t)
	host, err := NewHost(plugins.Settings{})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
	defer cancel()
	defer func() { _ = host.Close(ctx) }()

	var workers [2]worker.Handle
	for i := range workers {
		if workers[i], err = host.StartWorker(ctx, worker.Subprocess, false,
			worker.StartOptions{Scheduler: s.Address(), Name: strconv.Itoa(i), NThreads: 1}); err != nil {
			t.Fatal(err)
		}
	}

	c, err := gdask.NewClient(ctx, s.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()

	_ = ln.SetDeadline(time.Now().Add(time.Minute)) // a failed task is not rerun
	f := responded.With(gdask.Options{Workers: []string{"0"}, AllowOtherWorkers: true}).Submit(c, ln.Addr().String())
	first, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = first.Close() }()

	if err := syscall.Kill(workers[0].Pid(), syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}

	stopping, cancelStop := context.WithTimeout(ctx, time.Second)
	defer cancelStop()

	_ = workers[0].Stop(stopping, "test")
	second, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = second.Close() }()

	if _, err := second.Write([]byte{1}); err != nil {
		t.Fatal(err)
	}
	if n, err := f.Result(ctx); err != nil || n != 1 {
		t.Errorf("got %v, %v", n, err)
	}
}
