package wait_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
)

func TestSleep_ContextDone(t *testing.T) {
	if err := wait.Sleep(t.Context(), time.Millisecond); err != nil {
		t.Error(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(time.Millisecond, cancel)
	if err := wait.Sleep(ctx, time.Hour); !errors.Is(err, context.Canceled) {
		t.Errorf("Sleep = %v after its context has ended", err)
	}
}

func TestDone_ClosesAfterAllFinish(t *testing.T) {
	var group sync.WaitGroup
	end := make(chan struct{})
	group.Go(func() { <-end })

	done := wait.Done(&group)
	select {
	case <-done:
		t.Fatal("closed while a goroutine runs")
	default:
	}

	close(end)
	<-done
}

func TestNotify_WakesAllWaiters(t *testing.T) {
	var n wait.Notifier
	n.Notify()

	first, second := n.Next(), n.Next()
	select {
	case <-first:
		t.Fatal("woken by what was before")
	default:
	}

	n.Notify()
	<-first
	<-second

	select {
	case <-n.Next():
		t.Fatal("woken twice by one change")
	default:
	}
}
