package dashboard

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// maxPrefixes is the number of progress bars on the status page.
const maxPrefixes = 50

func serveStatusPage(w http.ResponseWriter, _ *http.Request) {
	page, err := web.ReadFile("web/status.html")
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	write(w, http.StatusOK, htmlText, page)
}

// Status returns the state of the cluster.
func (d *Dashboard) Status(ctx context.Context) (s *status.Cluster, err error) {
	pools := status.NewPools(d.requests.Pools())
	err = d.loop.Read(ctx, func() {
		s = d.status()
		s.Pools = pools
	})
	return s, err
}

func (d *Dashboard) statusJSON(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()
	s, err := d.Status(ctx)
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	writeJSON(w, http.StatusOK, s)
}

// status reads the state of the loop.
func (d *Dashboard) status() *status.Cluster {
	now := time.Now()
	load, tasks := d.loop.Load(), taskStatsOf(d.loop.Machine)
	s := &status.Cluster{
		Address: d.options.Address(), Version: d.options.Version, TimeSeconds: message.UnixSeconds(now), Uptime: now.Sub(d.options.Started).Seconds(),
		Clients: len(d.loop.Clients), Saturation: load.Saturation, LongestTurn: load.Longest.Seconds(),
		ResultBytes: tasks.bytes, Finished: tasks.finished, Tasks: tasks.states,
		Workers: workerStatuses(d.loop, now), Exits: exitsOf(d.loop, now), Prefixes: []status.Prefix{},
	}
	s.Dashboard = d.Link(message.Host(s.Address))
	for i := range s.Workers {
		s.Threads += s.Workers[i].Threads
	}
	for _, p := range tasks.topPrefixes(maxPrefixes) {
		s.Prefixes = append(s.Prefixes, status.Prefix{Name: p.name, Tasks: p.states, Finished: p.finished})
	}
	return s
}

// workerStatuses returns the state of each worker, in the order of workersByName.
func workerStatuses(l *loop.Loop, now time.Time) []status.Worker {
	workers, usual := []status.Worker{}, loop.UsualSilence(len(l.Workers))
	for _, w := range workersByName(l) {
		info, _ := l.Machine.Worker(w.Address)
		silent := max(0, now.Sub(time.Unix(0, w.LastSeen.Load())))
		restarts := l.Machine.RestartsOf(w.Address)
		class, version := w.Class()
		workers = append(workers, status.Worker{
			Address: w.Address, Name: w.Name, Status: w.Status, Class: class, ClassVersion: version, Threads: w.Registration.NThreads,
			CPU: w.Metrics.CPU, Memory: w.Metrics.Memory, MemoryLimit: int64(w.Registration.MemoryLimit),
			Processing: info.Processing, InMemory: info.HasWhat,
			Silent: silent.Seconds(), Unresponsive: silent > usual,
			Restarts: restarts.Count, LastExit: newExit(restarts.Last, now), DiskProblem: w.Metrics.ExtraText(wire.DiskProblem),
			SilentPython: w.Metrics.ExtraText(wire.SilentPython), OverdueFunctions: w.Metrics.ExtraText(wire.OverdueFunctions),
		})
	}
	return workers
}

// exitsOf returns the unexpected ends of workers, also of those that nobody has started again.
func exitsOf(l *loop.Loop, now time.Time) status.Exits {
	reasons, latest := l.Machine.UnexpectedExits()
	exits := status.Exits{Latest: make([]status.Exit, len(latest))}
	for _, n := range reasons {
		exits.Count += int(n)
	}
	for i := range latest {
		exits.Latest[i] = *newExit(latest[i], now)
	}
	return exits
}

func newExit(e *state.WorkerEnd, now time.Time) *status.Exit {
	if e == nil {
		return nil
	}
	return &status.Exit{
		Worker: e.Name, Address: e.Address, Time: e.At, SecondsAgo: max(0, now.Sub(e.At)).Seconds(), Reason: e.Kind(), Cause: secrets.RedactText(e.Summary()),
	}
}

// workersByName sorts the workers. Most names are numbers, so 10 comes after 9.
func workersByName(l *loop.Loop) []*loop.Worker {
	workers := l.ListWorkers()
	slices.SortStableFunc(workers, func(a, b *loop.Worker) int {
		return cmp.Or(cmp.Compare(len(a.Name), len(b.Name)), cmp.Compare(a.Name, b.Name))
	})
	return workers
}

// countsOf returns the data of /json/counts.json under Dask's names.
func countsOf(l *loop.Loop) message.OrderedMap {
	tasks := taskStatsOf(l.Machine)
	hosts := map[string]bool{}
	cores := 0
	for _, w := range l.Workers {
		hosts[message.Host(w.Address)] = true
		cores += w.Registration.NThreads
	}
	total := 0
	for _, n := range tasks.states {
		total += n
	}
	return message.OrderedMap{
		{"bytes", tasks.bytes}, {"clients", len(l.Clients)}, {"cores", cores}, {"erred", tasks.states["erred"]},
		{"hosts", len(hosts)}, {"idle", len(l.Machine.Idle())}, {"memory", tasks.states["memory"]},
		{"processing", tasks.states["processing"]}, {"released", tasks.states["released"]},
		{"saturated", len(l.Machine.Saturated())}, {"tasks", total}, {"unrunnable", tasks.states["no-worker"]},
		{"waiting", tasks.states["waiting"]}, {"queued", tasks.states["queued"]}, {"waiting_data", l.Machine.CountNeeded()},
		{"workers", len(l.Workers)}, {"desired_workers", l.Machine.AdaptiveTarget(0)},
	}
}
