package dashboard

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/diagnosis"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// maxPrefixes is the maximum number of task prefixes in the status.
	maxPrefixes = 50

	// maxEvents limits the recent events in the status and, separately, the recent crashes.
	maxEvents = 20

	// rateSeconds is the window over which the task rate is measured.
	rateSeconds = 3
)

// Status returns the current state of the cluster.
func (d *Dashboard) Status(ctx context.Context) (*status.Cluster, error) {
	var draft *statusDraft
	err := d.loop.Read(ctx, func() {
		now := time.Now()
		draft = d.readStatus(now, latestSteps(d.loop.Machine(), now), maxPrefixes)
	})
	if err != nil {
		return nil, err
	}

	s := d.finishStatus(ctx, draft)
	d.nameEnvironments(ctx, s.Workers)
	return s, nil
}

// configured is implemented by the [Requests] of a scheduler that may belong to a cluster.
type configured interface {
	// Configuration compares the cluster's files with what runs, or returns nil. It must not be called on the loop.
	Configuration(ctx context.Context) *status.Configuration
}

// finishStatus completes a draft, and adds what only the cluster knows. It must not be called on the loop.
func (d *Dashboard) finishStatus(ctx context.Context, draft *statusDraft) *status.Cluster {
	s := draft.finish()
	pools := d.requests.Pools()
	s.Pools = status.NewPools(pools)

	var c *status.Configuration
	if requests, ok := d.requests.(configured); ok {
		c = requests.Configuration(ctx)
	}
	if c != nil {
		s.Plugins = c.Plugins
	}

	// They follow the problems, and precede the bottlenecks.
	firstOther := slices.IndexFunc(s.Reasons, func(r status.Reason) bool { return r.Level != status.Problem })
	if firstOther < 0 {
		firstOther = len(s.Reasons)
	}
	s.Reasons = slices.Insert(s.Reasons, firstOther, diagnosis.OfDeployment(s, pools, c)...)
	return s
}

// nameEnvironments adds the names of sent environments. It must not be called on the loop.
func (d *Dashboard) nameEnvironments(ctx context.Context, workers []status.Worker) {
	isSent := func(w status.Worker) bool { return cmp.Or(w.Environment, wire.OwnEnvironment) != wire.OwnEnvironment }
	if !slices.ContainsFunc(workers, isSent) {
		return
	}

	programs, _ := d.requests.Programs(ctx) // the IDs suffice
	names := map[string]string{}
	for _, p := range programs {
		names[p.ID] = p.Name
	}
	for i := range workers {
		workers[i].EnvironmentName = names[workers[i].Environment]
	}
}

// statusDraft is what the loop copies for a status. Decoding, sorting and comparing the
// workers takes much longer, and happens off the loop.
type statusDraft struct {
	cluster       *status.Cluster
	unparsed      []unparsedWorker // in the order of cluster.Workers
	diagnosis     *diagnosis.Draft
	before, after []status.Reason // reasons that precede and follow the diagnosis's
}

// unparsedWorker refers to values that the loop replaces, but never modifies.
type unparsedWorker struct {
	extra     wire.Opaque
	raw       []byte
	custom    map[string]any
	withdrawn map[string]string
}

// readStatus starts the cluster status, including a diagnosis of the most recent work. It
// must be called on the loop.
func (d *Dashboard) readStatus(now time.Time, steps []history.Step, prefixes int) *statusDraft {
	m := d.loop.Machine()
	load := d.loop.Load()
	tasks := taskStatsOf(d.loop)
	s := &status.Cluster{
		Address:        d.options.Address(),
		Version:        d.options.Version,
		Build:          string(buildid.Self()),
		TimeSeconds:    message.UnixSeconds(now),
		Uptime:         now.Sub(d.options.Started).Seconds(),
		Clients:        d.loop.Session().NumClients(),
		Saturation:     load.Saturation,
		LongestTurn:    load.Longest.Seconds(),
		ResultBytes:    tasks.bytes,
		Finished:       tasks.finished,
		Tasks:          tasks.states,
		TasksPerSecond: runsPerSecond(steps, now),
		Exits:          exitsOf(d.loop, now),
		Events:         m.History().Events(time.Time{}),
	}

	draft := &statusDraft{cluster: s}
	draft.readWorkers(d.loop, now)

	s.Journal = journalStatus(d.loop, now)
	s.Batches = d.loop.Session().BatchOverview()
	s.Dashboard = d.Link(message.Host(s.Address))

	for i := range s.Workers {
		s.Threads += s.Workers[i].Threads
	}

	s.Prefixes = prefixStatuses(m, tasks, steps, s.Threads, prefixes)
	setWork(s, m, tasks, now)
	jobs, since := d.loop.Session().JobProgress()
	addSlurmJobs(&s.Work, jobs, now.Sub(since))
	s.Programs = m.ProgramLoads()

	draft.diagnosis = diagnosis.Latest(m, now)
	draft.before = append(d.loop.Session().BatchProblems(), m.AbandonedRunReasons()...)
	draft.after = d.loop.Session().UploadReasons()
	return draft
}

// finish completes the status. It must be called only once.
func (draft *statusDraft) finish() *status.Cluster {
	s := draft.cluster
	for i := range s.Workers {
		draft.unparsed[i].describe(&s.Workers[i])
	}

	slices.SortFunc(s.Workers, func(a, b status.Worker) int {
		return cmp.Or(compareNames(a.Name, b.Name), cmp.Compare(a.Address, b.Address))
	})

	s.Events = latestEvents(s.Events)
	for i := range s.Exits.Latest {
		redactExit(&s.Exits.Latest[i])
	}

	found := draft.diagnosis.Finish()
	found.Reasons = slices.Concat(draft.before, found.Reasons, draft.after)
	setDiagnosis(s, found)
	return s
}

// journalStatus returns nil if the scheduler has no journal.
func journalStatus(l *loop.Loop, now time.Time) *status.Journal {
	if l.Journal() == nil {
		return nil
	}

	s := l.Journal().Status()
	j := &status.Journal{
		Directory:     s.Directory,
		Bytes:         s.Bytes,
		Problem:       s.Problem,
		AbsentWorkers: append([]string{}, l.Machine().AbsentWorkers()...),
	}
	if s.Problem != "" {
		j.ProblemSeconds = max(now.Sub(s.Since), 0).Seconds()
	}
	return j
}

func setDiagnosis(s *status.Cluster, d diagnosis.Diagnosis) {
	s.Reasons = append([]status.Reason{}, s.Problems()...)
	s.Reasons = append(s.Reasons, d.Reasons...)
	s.ShareSeconds = d.Seconds

	for i := range s.Workers {
		w := &s.Workers[i]
		w.Slowdown = d.Speeds[w.Name].Slowdown
		w.Slow = d.Speeds[w.Name].Slow
	}

	for i := range s.Prefixes {
		s.Prefixes[i].RecentShare = d.Shares[s.Prefixes[i].Name]
	}
}

// runsPerSecond returns the recent task rate, ignoring the current, incomplete second.
func runsPerSecond(steps []history.Step, now time.Time) float64 {
	var runs int64
	for i := len(steps) - 1; i >= 0 && steps[i].Start >= now.Unix()-rateSeconds; i-- {
		if steps[i].End <= now.Unix() {
			runs += steps[i].Runs
		}
	}
	return float64(runs) / rateSeconds
}

// isUnplanned reports whether e is a death, a replacement for leaked memory or a crash of the scheduler.
func isUnplanned(e *status.Event) bool { return e.Type.IsDeath() || e.Cause != "" }

// latestEvents returns the most recent events, newest first. Its input is ordered oldest first.
func latestEvents(all []status.Event) []status.Event {
	latest := []status.Event{}
	deaths := 0
	for _, e := range slices.Backward(all) {
		if isUnplanned(&e) {
			deaths++
		}
		if len(latest) < maxEvents || (isUnplanned(&e) && deaths <= maxEvents) {
			latest = append(latest, e)
		}
	}
	return redactEvents(latest)
}

func (draft *statusDraft) readWorkers(l *loop.Loop, now time.Time) {
	summaries := l.Machine().WorkerSummaries()
	workers := make([]status.Worker, 0, len(summaries))
	draft.unparsed = make([]unparsedWorker, 0, len(summaries))

	usual := session.UnresponsiveThreshold(l.Session().NumWorkers())
	for i := range summaries {
		info := &summaries[i]
		w := l.Session().Worker(info.Address)
		if w == nil {
			continue
		}

		silent := l.Session().Silence(w)
		restarts := l.Machine().RestartsOf(w.Address)

		binding, next := w.Binding()
		if binding == wire.OwnEnvironment && !w.Runs(runtimes.Python) {
			binding = ""
		}

		draft.unparsed = append(draft.unparsed, unparsedWorker{w.Registration.Extra, w.Metrics.Raw, w.Metrics.Extra, w.Withdrawn})
		workers = append(workers, status.Worker{
			Address:      w.Address,
			Name:         w.Name,
			Status:       w.Status,
			Threads:      w.Registration.NThreads,
			CPU:          w.Metrics.CPU,
			Memory:       w.Metrics.Memory,
			MemoryLimit:  int64(w.Registration.MemoryLimit),
			Managed:      info.Memory.Managed,
			Unmanaged:    info.Memory.Unmanaged(),
			Spilled:      info.OnDisk,
			Occupancy:    info.Occupancy,
			Processing:   info.Processing,
			InMemory:     info.HasWhat,
			Silent:       silent.Seconds(),
			Unresponsive: silent > usual || w.Absent(),
			Absent:       w.Absent(),
			Environment:  binding,
			SwitchingTo:  next,
			DrainReason:  l.Machine().DrainReason(w.Address),
			Restarts:     restarts.Count,
			LastExit:     newExit(restarts.Last, now),
		})
	}

	draft.cluster.Workers = workers
}

func (u *unparsedWorker) describe(w *status.Worker) {
	class, _ := u.extra.Field(wire.WorkerClass)
	version, _ := u.extra.Field(wire.WorkerClassVersion)
	build, _ := u.extra.Field(wire.WorkerBuild)
	w.Build = build.Text()
	w.Class = class.Text()
	w.ClassVersion = version.Text()

	metrics := wire.Metrics{Raw: u.raw, Extra: u.custom}
	w.DiskProblem = metrics.ExtraText(wire.DiskProblem)
	w.SilentPython = metrics.ExtraText(wire.SilentPython)
	w.OverdueFunctions = metrics.ExtraText(wire.OverdueFunctions)

	if len(u.withdrawn) > 0 {
		w.RuntimeProblem = secrets.RedactText(runtimes.Describe(u.withdrawn))
	}
	redactExit(w.LastExit)
}

// exitsOf returns the unexpected worker exits, including workers that were not
// restarted.
func exitsOf(l *loop.Loop, now time.Time) status.Exits {
	reasons, latest := l.Machine().UnexpectedExits()
	exits := status.Exits{Latest: make([]status.Exit, len(latest))}
	for _, n := range reasons {
		exits.Count += int(n)
	}

	for i := range latest {
		exits.Latest[i] = *newExit(latest[i], now)
	}
	return exits
}

// newExit returns an exit that has yet to be passed to redactExit.
func newExit(e *state.ExitRecord, now time.Time) *status.Exit {
	if e == nil {
		return nil
	}

	return &status.Exit{
		Worker:     e.Name,
		Address:    e.Address,
		Time:       e.At,
		SecondsAgo: max(0, now.Sub(e.At)).Seconds(),
		Reason:     e.Kind(),
		Cause:      e.Summary(),
	}
}

func redactExit(e *status.Exit) {
	if e != nil {
		e.Cause = secrets.RedactText(e.Cause)
	}
}

func workersByName(l *loop.Loop) []*session.Worker {
	workers := slices.Collect(l.Session().Workers())
	slices.SortFunc(workers, func(a, b *session.Worker) int { return compareNames(a.Name, b.Name) })
	return workers
}

// compareNames sorts 10 after 9, since most worker names end in a number.
func compareNames(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) }

func (d *Dashboard) identityJSON(ctx context.Context, _ *http.Request) (any, error) {
	var describe func() message.OrderedMap
	if err := d.loop.Read(ctx, func() { describe = d.requests.Identity() }); err != nil {
		return nil, err
	}
	return describe(), nil
}

// countsOf returns the contents of /json/counts.json, using Dask's field names.
func countsOf(l *loop.Loop) message.OrderedMap {
	tasks := taskStatsOf(l)
	hosts := map[string]bool{}
	cores := 0
	for w := range l.Session().Workers() {
		hosts[message.Host(w.Address)] = true
		cores += w.Registration.NThreads
	}

	total := 0
	for _, n := range tasks.states {
		total += n
	}

	return message.OrderedMap{
		{"bytes", tasks.bytes},
		{"clients", l.Session().NumClients()},
		{"cores", cores},
		{"erred", tasks.states["erred"]},
		{"hosts", len(hosts)},
		{"idle", len(l.Machine().Idle())},
		{"memory", tasks.states["memory"]},
		{"processing", tasks.states["processing"]},
		{"released", tasks.states["released"]},
		{"saturated", len(l.Machine().Saturated())},
		{"tasks", total},
		{"unrunnable", tasks.states["no-worker"]},
		{"waiting", tasks.states["waiting"]},
		{"queued", tasks.states["queued"]},
		{"waiting_data", l.Machine().CountNeeded()},
		{"workers", l.Session().NumWorkers()},
		{"desired_workers", l.Machine().AdaptiveTarget(0)},
	}
}
