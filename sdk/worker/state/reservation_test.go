package state

import (
	"fmt"
	"testing"
	"time"
)

const (
	brief   = 300 * time.Millisecond
	forever = time.Hour
)

// withEachAllocator runs test on a process with four threads, once with an allocator that
// returns freed memory and once with one that keeps it. Its tasks always use the CPU.
func withEachAllocator(t *testing.T, test func(t *testing.T, p *process)) {
	for _, keeps := range []bool{false, true} {
		t.Run(fmt.Sprint("keeps freed memory ", keeps), func(t *testing.T) { test(t, newProcess(t, 4, keeps)) })
	}
}

func TestReservation_FallsAfterPeak(t *testing.T) {
	withEachAllocator(t, func(t *testing.T, p *process) {
		p.teach("medium", holding(300, brief))
		p.submit("train", holding(1, 5*time.Second), holding(550, time.Second), holding(50, forever))
		p.runFor(6500 * time.Millisecond)

		medium := p.submit("medium", holding(300, brief))
		p.runUntil("the medium task", 6*time.Second, medium.hasStarted)
	})
}

func TestReservation_StaysWhileInUse(t *testing.T) {
	withEachAllocator(t, func(t *testing.T, p *process) {
		p.teach("large", holding(500, brief))
		p.teach("medium", holding(300, brief))
		p.submit("train", holding(650, time.Second), holding(300, forever))
		p.runFor(time.Minute)

		large := p.submit("large", holding(500, brief))
		medium := p.submit("medium", holding(300, brief))
		p.runFor(10 * time.Second)
		if large.started || !medium.started {
			t.Errorf("large task started: %v, medium task started: %v", large.started, medium.started)
		}
	})
}

func TestReservation_LongTasksOverlapAfterTheirPeaks(t *testing.T) {
	withEachAllocator(t, func(t *testing.T, p *process) {
		for range 4 {
			p.submit("train", holding(500, time.Second), holding(40, forever))
		}
		p.runUntil("four tasks at once", 45*time.Second, func() bool { return p.most == 4 })
		p.runFor(5 * time.Second)
	})
}

func TestReservation_WaitsForLatePeak(t *testing.T) {
	withEachAllocator(t, func(t *testing.T, p *process) {
		p.teach("download", holding(5, 30*time.Second), holding(550, 20*time.Second))
		for range 2 {
			p.submit("download", holding(5, 40*time.Second), holding(550, 20*time.Second))
		}

		p.finishAll()
		if p.most > 1 {
			t.Errorf("%d tasks ran at once", p.most)
		}
	})
}

func TestReservation_FallsIfPeakNeverComes(t *testing.T) {
	withEachAllocator(t, func(t *testing.T, p *process) {
		p.teach("medium", holding(300, brief))
		p.teach("varied", holding(550, brief))
		p.submit("varied", holding(0, forever))

		medium := p.submit("medium", holding(300, brief))
		p.runUntil("the medium task", minLeadTime+2*settleTime, medium.hasStarted)
	})
}

func TestReservation_KeptBetweenRepeatedPeaks(t *testing.T) {
	p := newProcess(t, 4, false)
	p.teach("medium", holding(300, brief))

	var epochs []phase
	for range 5 {
		epochs = append(epochs, holding(550, brief), holding(10, 8*time.Second))
	}

	p.submit("epochs", epochs...)
	p.runFor(10 * time.Second)
	p.submit("medium", holding(300, 10*time.Second))
	p.finishAll()

	if p.most > 1 {
		t.Errorf("%d tasks ran at once", p.most)
	}
}

func TestReservation_KeepsWhatSchedulerRequested(t *testing.T) {
	m := roomyMachine(t, 2)
	apply(t, m, needing("suspect", 500), using(100), using(600))
	for second := range 50 {
		apply(t, m, sampleAt(float64(second), 100*mib, "running"))
	}
	wantOrders(t, apply(t, m, needing("other", 500)))
}

func TestReservation_IgnoresResultsOfOtherTasks(t *testing.T) {
	p := newProcess(t, 2, false)
	p.submit("monitor", holding(0, forever))
	for range 20 {
		p.submit("load", holding(20, brief)).result = 20 * mib
	}

	p.runUntil("the results", time.Minute, func() bool { return len(p.tasks) == 1 })
	if reserved := p.m.memory.reserved; reserved > 20*mib {
		t.Errorf("the idle task reserves %d MiB", reserved/mib)
	}
}

func TestReservation_FallKeepsEstimate(t *testing.T) {
	p := newProcess(t, 2, false)
	p.teach("train", holding(550, brief), holding(10, time.Minute))
	if need := p.m.memory.estimates["train"].need; need != 550*mib {
		t.Errorf("%d MiB", need/mib)
	}
}
