package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/memoryfs"
)

// A fault is one row of the table of faults in guarantees.md.
type fault struct {
	inject func(w *world, rng *rand.Rand, d time.Duration)

	isHarmless bool // it may cost no result, value or actor
	isOutage   bool // it interrupts contact for d
	isLoss     bool // it can count as the death of a worker
}

var faults = map[string]fault{
	"reset":           {inject: (*world).reset, isHarmless: true},
	"cut":             {inject: (*world).shortCut, isHarmless: true, isOutage: true},
	"pause":           {inject: (*world).pause, isHarmless: true, isOutage: true},
	"restart":         {inject: (*world).restart, isHarmless: true, isOutage: true},
	"crash":           {inject: crashWith("crash", memoryfs.Killed), isHarmless: true, isOutage: true},
	"power-loss":      {inject: crashWith("power loss", memoryfs.LostAll), isHarmless: true, isOutage: true},
	"silent-crash":    {inject: (*world).silentCrash, isHarmless: true, isOutage: true},
	"flaky-restart":   {inject: (*world).flakyRestart, isHarmless: true, isOutage: true},
	"long-pause":      {inject: (*world).longPause},
	"drain":           {inject: (*world).drain},
	"rolling-restart": {inject: (*world).rollingRestart},
	"kill":            {inject: (*world).kill, isLoss: true},
	"vanish":          {inject: (*world).vanish, isLoss: true},
	"reboot":          {inject: (*world).reboot, isLoss: true},
	"late-reboot":     {inject: (*world).lateReboot, isLoss: true},
	"long-cut":        {inject: (*world).longCut, isLoss: true},
}

const (
	maxOutage = 10 * time.Second // in all, since faults can follow each other; the manual promises 20 s
	maxLosses = 3                // a fourth death fails a task

	// lossNoticed is how long the scheduler may take to give up on a worker or client.
	lossNoticed = time.Minute
)

func (w *world) injectFaults() {
	rng := w.random("faults")
	var outage time.Duration
	losses := 0

	for len(w.faults) > 0 {
		sleep(logUniform(rng, time.Millisecond, 8*time.Second))
		if time.Now().After(w.stopAt) {
			return
		}

		f := faults[pick(rng, w.faults...)]
		d := logUniform(rng, time.Millisecond, 4*time.Second)
		if (f.isOutage && outage+d > maxOutage) || (f.isLoss && losses == maxLosses) {
			continue
		}

		if f.isOutage {
			outage += d
		}
		if f.isLoss {
			losses++
		}
		w.count(func(s *totals) { s.faults++ })
		f.inject(w, rng, d)
	}
}

func (w *world) logFault(format string, args ...any) { w.history.addf(faultMark+format, args...) }

// servers returns the processes of the scheduler and the workers.
func (w *world) servers() []*process {
	w.mu.Lock()
	defer w.mu.Unlock()

	all := []*process{w.schedulerProcess}
	for _, n := range w.workers {
		all = append(all, n.process)
	}
	return all
}

func (w *world) pickProcess(rng *rand.Rand) *process {
	all := w.servers()
	for _, c := range w.clients {
		all = append(all, c.process)
	}
	return pick(rng, all...)
}

func (w *world) reset(rng *rand.Rand, _ time.Duration) {
	p := w.pickProcess(rng)
	w.logFault("reset connections of %s", p.name)
	w.allow(time.Second, lostReports)
	w.network.reset(rng, p.host, pick(rng, 0.3, 1))
	w.disconnect()
}

func (w *world) shortCut(rng *rand.Rand, d time.Duration) {
	p := w.pickProcess(rng)
	other := pick(rng, &process{name: "all"}, w.pickProcess(rng))
	w.logFault("cut %s from %s for %v", p.name, other.name, d)
	w.network.cut(p.host, other.host, d)
}

func (w *world) longCut(rng *rand.Rand, _ time.Duration) {
	p := w.pickProcess(rng)
	d := between(rng, 31*time.Second, 75*time.Second)
	w.logFault("cut %s from all for %v", p.name, d)
	w.network.cut(p.host, "", d)

	if slices.Contains(w.servers(), p) {
		w.allow(d+lossNoticed, lostValues, lostActors, repeatedRuns)
	}
	for _, c := range w.clients {
		if p == c.process || p == w.schedulerProcess {
			w.allow(d+lossNoticed, lostClient(c.process.host), repeatedRuns)
		}
	}
}

func (w *world) pause(rng *rand.Rand, d time.Duration) { w.freeze(w.pickProcess(rng), d) }

// longPause outlasts the grace periods, which must not count against a host that answers.
func (w *world) longPause(rng *rand.Rand, _ time.Duration) {
	d := between(rng, 31*time.Second, 75*time.Second)
	p := pick(rng, w.servers()...)
	w.allow(d, lostLocks) // to a lock's holder, every route here looks like a tunnel
	if p == w.schedulerProcess {
		w.allow(d+2*time.Second, lostReports) // so clients reconnect
	}

	w.freeze(p, d)
	w.allowLateWorkers()
}

// disconnect records that workers may have to connect again.
func (w *world) disconnect() {
	w.disconnectedAt = time.Now()
	w.allowLateWorkers()
}

// allowLateWorkers counts a worker as dead if a long pause keeps it from connecting again.
func (w *world) allowLateWorkers() {
	if time.Since(w.disconnectedAt) > maxOutage {
		return
	}

	for _, p := range w.servers() {
		if d := p.remainsFrozen(); p != w.schedulerProcess && d > 2*maxOutage {
			w.allow(d+lossNoticed, lostValues, lostActors, repeatedRuns)
		}
	}
}

// freeze imitates a stopped process. Its timers keep running, except for those of the scheduler's loop.
func (w *world) freeze(p *process, d time.Duration) {
	w.logFault("pause %s for %v", p.name, d)
	p.freeze(d)
	if p == w.schedulerProcess {
		_ = w.loop.Do(context.Background(), func() { sleep(d) })
	} else if slices.Contains(w.servers(), p) {
		w.hasPausedWorker = true
	}
}

func (w *world) restart(_ *rand.Rand, d time.Duration) {
	w.logFault("restart the scheduler after %v", d)
	_ = w.scheduler.Suspend(context.Background(), time.Minute)
	w.schedulerProcess.kill()
	w.replaceScheduler(w.filesAfter(memoryfs.Killed), d)
}

// flakyRestart loses some of the next scheduler's first messages, so that peers repeat what it has already accepted.
func (w *world) flakyRestart(rng *rand.Rand, d time.Duration) {
	w.restart(rng, d/16)

	w.logFault("reset some connections that the scheduler writes to, for %v", d/2)
	w.allow(d+2*time.Second, lostReports)
	w.schedulerProcess.makeFlaky(d / 2)
}

func crashWith(name string, crash memoryfs.Crash) func(*world, *rand.Rand, time.Duration) {
	return func(w *world, _ *rand.Rand, d time.Duration) {
		w.logFault("%s of the scheduler for %v", name, d)
		w.allow(0, lostSubmissions)
		w.schedulerProcess.kill()
		files := w.filesAfter(crash)

		_ = w.scheduler.Suspend(context.Background(), time.Minute) // only to stop its goroutines
		w.replaceScheduler(files, d)
	}
}

// silentCrash is a power loss that closes no connection. Each fails at another time, so a peer can reach the next
// scheduler on a new one while it still takes an old one to be open.
func (w *world) silentCrash(rng *rand.Rand, d time.Duration) {
	w.allow(d+2*time.Second, lostReports)
	w.network.strand(rng, w.schedulerProcess, d)
	crashWith("silent crash", memoryfs.LostAll)(w, rng, d/16)
}

func (w *world) filesAfter(crash memoryfs.Crash) map[string]*memoryfs.FS {
	w.mu.Lock()
	defer w.mu.Unlock()

	disks := map[string]*memoryfs.FS{}
	for path, disk := range w.disks {
		disks[path] = memoryfs.New(disk.After(crash))
	}
	return disks
}

func (w *world) replaceScheduler(disks map[string]*memoryfs.FS, d time.Duration) {
	w.allow(d+2*time.Second, lostReports)
	sleep(d)

	w.mu.Lock()
	w.disks = disks
	w.mu.Unlock()

	w.allow(lossNoticed, unknownRuns)
	w.startScheduler()
	w.logFault("over: a new scheduler runs")
	w.disconnect()
}

func (w *world) kill(rng *rand.Rand, d time.Duration) {
	w.replaceWorker(rng, "kill", d, func(ctx context.Context, n *runningWorker) {
		w.allow(lossNoticed, lostValues, lostActors, repeatedRuns)
		n.process.kill()
		_ = n.Stop(ctx, "worker-replaced")
	})
}

// vanish is like kill, but no connection is closed or refused.
func (w *world) vanish(rng *rand.Rand, d time.Duration) {
	w.replaceWorker(rng, "vanish", d, func(ctx context.Context, n *runningWorker) {
		w.allow(lossNoticed, lostValues, lostActors, repeatedRuns)
		w.network.cut(n.process.host, "", time.Hour)
		n.process.kill()
		_ = n.Stop(ctx, "worker-replaced")
	})
}

// reboot is a power loss of a worker's host, after which a worker with the same name starts there or elsewhere. No
// connection is closed, so the scheduler may still list its predecessor.
func (w *world) reboot(rng *rand.Rand, d time.Duration) {
	old := w.takeWorker(rng, "reboot")
	if old == nil {
		return
	}
	w.allow(lossNoticed, lostValues, lostActors, repeatedRuns)

	host := pick(rng, old.process.host, "")
	port := pick(rng, 9000, 7000+w.newID())
	if host == "" {
		w.network.cut(old.process.host, "", time.Hour)
	} else {
		w.network.strand(rng, old.process, maxOutage)
	}
	w.powerCycle(old, host, port, d)
}

// lateReboot is a reboot whose host's last messages reach the scheduler after the next worker has asked for the name.
func (w *world) lateReboot(rng *rand.Rand, d time.Duration) {
	old := w.takeWorker(rng, "reboot, with late messages,")
	if old == nil {
		return
	}
	w.allow(lossNoticed, lostValues, lostActors, repeatedRuns)

	const lastMoments = time.Second // long enough for a heartbeat
	old.process.holdBack(lastMoments + bootTime + d + between(rng, 0, 2*time.Second))
	sleep(lastMoments)
	w.powerCycle(old, old.process.host, pick(rng, 9000, 7000+w.newID()), d)
}

// powerCycle kills a worker, and starts one with its name on a host, or on a new one if that is "".
func (w *world) powerCycle(old *runningWorker, host string, port int, d time.Duration) {
	old.process.kill()
	old.nanny.stop()

	w.pending.Go(func() { _ = old.Stop(context.Background(), "worker-replaced") })
	w.pending.Go(func() {
		sleep(bootTime + d)
		w.startNamedWorker(w.network.newProcess(fmt.Sprint("worker", w.newID()), host), port, old.name, 2)
	})
}

// bootTime is long enough for a host's last messages to arrive.
const bootTime = 3 * time.Second

// drain may lose scattered values only if it says so.
func (w *world) drain(rng *rand.Rand, d time.Duration) {
	w.replaceWorker(rng, "drain", d, func(ctx context.Context, n *runningWorker) {
		w.allow(patience, lostActors, repeatedRuns)

		// A program can notice the loss before Drain returns.
		mayLose := w.allow(patience, lostValues)
		err := n.Drain(ctx)
		w.logFault("over: %s has drained: %v", n.process.name, err)
		if err == nil {
			w.withdraw(mayLose)
		}
		n.process.kill()
	})
}

// restartTimeout is the default of "gdask restart --timeout".
const restartTimeout = 2 * time.Minute

// rollingRestart does what "gdask restart --rolling" does. Even if it fails, it may lose no scattered value. It may
// repeat a run only if it says so.
func (w *world) rollingRestart(*rand.Rand, time.Duration) {
	if w.isRolling.Swap(true) {
		return
	}

	w.pending.Go(func() {
		defer w.isRolling.Store(false)

		w.logFault("rolling restart")
		err := w.restartEachWorker()
		w.logFault("over: the rolling restart has ended: %v", err)

		switch {
		case err == nil:
			sleep(workloadTime / 4) // starting workers takes most of a run's CPU time
		case len(w.faults) == 1 && !w.hasCrashingTask.Load():
			w.fail(guaranteeCompletion, "", "the rolling restart failed without another fault: %v", err)
		default:
			sleep(restartTimeout) // the scheduler may still be restarting a worker
		}
	})
}

func (w *world) restartEachWorker() error {
	operator, err := w.connect(fmt.Sprint("operator", w.newID()), "", nil)
	if err != nil {
		return err
	}
	defer operator.Close()

	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cluster, err := operator.Admin().Status(ctx)
	if err != nil {
		return err
	}

	for _, n := range cluster.Workers {
		w.allow(patience, lostActors)
		mayRepeat := w.allow(patience, repeatedRuns)
		report, err := operator.Admin().DrainAndRestartWorkers(ctx, []string{n.Name}, restartTimeout)
		if err != nil {
			return err
		}

		work := report.Interrupted[n.Name]
		if len(work.Tasks)+work.Results == 0 {
			w.withdraw(mayRepeat)
		}
		w.count(func(s *totals) { s.restarts++ })
	}
	return nil
}

// takeWorker chooses a random worker for a fault. It returns nil instead of the last one.
func (w *world) takeWorker(rng *rand.Rand, name string) *runningWorker {
	w.mu.Lock()
	defer w.mu.Unlock()

	if len(w.workers) < 2 {
		return nil
	}
	i := rng.IntN(len(w.workers))
	victim := w.workers[i]
	w.workers = slices.Delete(w.workers, i, i+1)

	w.logFault("%s %s", name, victim.process.name)
	return victim
}

// replaceWorker removes a random worker, unless it is the last one, and starts another after d.
func (w *world) replaceWorker(rng *rand.Rand, name string, d time.Duration, remove func(context.Context, *runningWorker)) {
	victim := w.takeWorker(rng, name)
	if victim == nil {
		return
	}

	w.pending.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		remove(ctx, victim)
		victim.nanny.stop()
	})
	w.pending.Go(func() {
		sleep(d)
		w.startWorker(2)
	})
}
