package dashboard

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// publicLabels lists the labels whose values gdask chooses. Other local users get only the built-in metrics that have
// no other label, because names that users choose can reveal their data.
var publicLabels = []string{"code", "cost_multiplier", "level", "reason", "state", "type"}

// metricsHandler serves /metrics, which is complete only for those who may view the other pages.
func (d *Dashboard) metricsHandler() http.Handler {
	complete := serveCollector(newCollector(d, false))
	public := serveCollector(newCollector(d, true))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if d.mayRead(r) {
			complete.ServeHTTP(w, r)
		} else {
			public.ServeHTTP(w, r)
		}
	})
}

// serveCollector uses its own registry, since several schedulers can run in one process.
func serveCollector(c *collector) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(c, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{Registry: registry, Timeout: pageTimeout})
}

// metrics lists the scheduler's metrics. Metrics that also exist in Dask use the same names.
var metrics = []struct {
	name, help string
	labels     []string
}{
	{"dask_scheduler_clients", "Number of connected clients.", nil},
	{"dask_scheduler_desired_workers", "Number of workers the scheduler could currently use.", nil},
	{"dask_scheduler_workers", "Number of workers by state.", []string{"state"}},
	{"dask_scheduler_tasks", "Number of tasks by state.", []string{"state"}},
	{"dask_scheduler_task_groups", "Number of known task groups.", nil},
	{
		"dask_scheduler_tasks_output_bytes",
		"Size of in-memory results in bytes, by task prefix.",
		[]string{"task_prefix_name"},
	},
	{
		"dask_scheduler_tick_duration_maximum_seconds",
		"Maximum time the scheduler loop spent on one message batch in the last minute.",
		nil,
	},
	{"dask_scheduler_loop_saturation_ratio", "Fraction of the last 250ms that the scheduler loop was busy.", nil},
	{"dask_scheduler_loop_busy_seconds_total", "Total time the scheduler loop was busy.", nil},
	{
		"dask_scheduler_loop_events_total",
		"Total number of messages and other events handled by the scheduler loop.",
		nil,
	},
	{"dask_scheduler_tick_count_total", "Total number of message batches handled by the scheduler loop.", nil},
	{"dask_scheduler_last_time_total", "Time of the scrape in seconds since the Unix epoch.", nil},
	{"dask_scheduler_client_connections_added_total", "Total number of client connections added.", nil},
	{"dask_scheduler_client_connections_removed_total", "Total number of client connections removed.", nil},
	{"dask_scheduler_workers_added_total", "Total number of workers added.", nil},
	{"dask_scheduler_workers_removed_total", "Total number of workers removed.", nil},
	{"gdask_scheduler_worker_exits_total", "Total number of unexpected worker exits, by reason.", []string{"reason"}},
	{"gdask_scheduler_threads", "Number of threads across all workers.", nil},
	{
		"gdask_scheduler_memory_bytes",
		"Memory across all workers in bytes, by type: managed, unmanaged, spilled or limit.",
		[]string{"type"},
	},
	{
		"gdask_scheduler_reasons",
		"Number of current bottlenecks and problems shown on the status page, by code and level.",
		[]string{"code", "level"},
	},
	{"gdask_scheduler_journal_bytes", "Size of the journal's files in bytes.", nil},
	{
		"gdask_scheduler_journal_problem_seconds",
		"How long the journal has been unable to save changes, or 0 if it is saving them.",
		nil,
	},
	{"gdask_scheduler_absent_workers", "Number of workers that recovered tasks are waiting for after a restart.", nil},
	{
		"gdask_scheduler_runs_total",
		"Total number of completed task runs, including failed attempts, by task prefix.",
		[]string{"task_prefix_name"},
	},
	{
		"gdask_scheduler_failed_runs_total",
		"Total number of failed task runs, by task prefix.",
		[]string{"task_prefix_name"},
	},
	{
		"dask_scheduler_tasks_forgotten_total",
		"Total number of tasks forgotten because they were no longer needed.",
		nil,
	},
	{
		"dask_scheduler_tasks_suspicious_total",
		"Total number of times a worker died while running a task, by task prefix.",
		[]string{"task_prefix_name"},
	},
	{
		"dask_scheduler_tasks_compute_seconds_total",
		"Total time spent running tasks, by task prefix.",
		[]string{"task_prefix_name"},
	},
	{
		"dask_scheduler_tasks_transfer_seconds_total",
		"Total time spent fetching task inputs, by task prefix.",
		[]string{"task_prefix_name"},
	},
	{"dask_scheduler_gc_collection_seconds_total", "Total time the scheduler was paused for garbage collection.", nil},
	{
		"dask_scheduler_prefix_state_totals_total",
		"Total number of task transitions into each state, by task prefix.",
		[]string{"task_prefix_name", "state"},
	},

	{
		"dask_stealing_request_count_total",
		"Total number of stealing requests per cost multiplier.",
		[]string{"cost_multiplier"},
	},
	{
		"dask_stealing_request_cost_total",
		"Total cost of stealing requests per cost multiplier.",
		[]string{"cost_multiplier"},
	},

	{"dask_semaphore_max_leases", "Maximum number of leases per semaphore.", []string{"name"}},
	{"dask_semaphore_active_leases", "Number of leases currently held per semaphore.", []string{"name"}},
	{"dask_semaphore_pending_leases", "Number of callers waiting for a lease per semaphore.", []string{"name"}},
	{"dask_semaphore_acquire_total", "Total number of leases acquired per semaphore.", []string{"name"}},
	{"dask_semaphore_release_total", "Total number of leases released per semaphore.", []string{"name"}},
	{"dask_semaphore_average_pending_lease_time_s", "Moving average of the time callers waited on the scheduler for a lease, " +
		"per semaphore.", []string{"name"}},
}

// collector derives all metrics from a single read of the scheduler state per scrape.
type collector struct {
	d            *Dashboard
	isPublic     bool                        // it serves other local users
	descriptions map[string]*prometheus.Desc // of the built-in metrics that it serves
}

func newCollector(d *Dashboard, isPublic bool) *collector {
	isPrivate := func(label string) bool { return !slices.Contains(publicLabels, label) }

	c := &collector{d: d, isPublic: isPublic, descriptions: map[string]*prometheus.Desc{}}
	for _, m := range metrics {
		if !isPublic || !slices.ContainsFunc(m.labels, isPrivate) {
			c.descriptions[m.name] = prometheus.NewDesc(m.name, m.help, m.labels, nil)
		}
	}
	return c
}

// Describe implements prometheus.Collector. It sends no descriptors, because workers can
// add custom metrics at any time.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), pageTimeout)
	defer cancel()

	var s metricsSnapshot
	if err := c.d.loop.Read(ctx, func() { s.read(c.d) }); err != nil {
		out <- prometheus.NewInvalidMetric(c.descriptions["dask_scheduler_tasks"], err)
		return
	}

	e := emitter{out: out, descriptions: c.descriptions}
	if !c.isPublic {
		e.emitWorkerMetrics(s.status)
	}
	e.load(&s.load)
	e.peers(&s)
	e.tasks(s.tasks)
	e.cluster(c.d.finishStatus(ctx, s.status))
	e.stealing(&s.stealing)
	e.semaphores(s.semaphores)
}

// metricsSnapshot holds the scheduler state that the metrics are derived from.
type metricsSnapshot struct {
	load       loop.Load
	clients    int
	desired    int            // desired number of workers
	workers    map[string]int // worker count by Dask worker state
	totals     session.Totals
	exits      map[string]int64 // unexpected worker exits by reason
	tasks      *taskStats
	status     *statusDraft // excludes task prefixes
	stealing   state.StealingStats
	semaphores []coord.SemaphoreStats
}

func (s *metricsSnapshot) read(d *Dashboard) {
	l := d.loop
	exits, _ := l.Machine().UnexpectedExits()
	*s = metricsSnapshot{
		exits:      exits,
		status:     d.readStatus(time.Now(), nil, 0),
		load:       l.Load(),
		clients:    l.Session().NumClients(),
		desired:    l.Machine().AdaptiveTarget(0),
		workers:    countWorkers(l),
		totals:     l.Session().Totals(),
		tasks:      taskStatsOf(l),
		stealing:   l.Machine().StealingStats(),
		semaphores: l.Session().CoordinationMachine().Semaphores(),
	}
}

func countWorkers(l *loop.Loop) map[string]int {
	n := map[string]int{}
	for w := range l.Session().Workers() {
		switch w.Status {
		case "running":
			n["partially_saturated"]++
		case "paused":
			n["paused"]++
		default:
			n["retiring"]++
		}
	}

	idle := l.Machine().Idle()
	saturated := l.Machine().Saturated()

	// A worker with many very short tasks can be both idle and saturated. Count it as idle.
	isIdle := make(map[string]bool, len(idle))
	for _, address := range idle {
		isIdle[address] = true
	}
	saturated = slices.DeleteFunc(saturated, func(address string) bool { return isIdle[address] })

	n["idle"] = len(idle)
	n["saturated"] = len(saturated)
	n["partially_saturated"] -= len(idle) + len(saturated)
	return n
}

// emitter sends metrics to a Prometheus collection channel.
type emitter struct {
	out          chan<- prometheus.Metric
	descriptions map[string]*prometheus.Desc
}

func (e emitter) gauge(name string, value float64, labels ...string) {
	e.emit(name, prometheus.GaugeValue, value, labels)
}

func (e emitter) counter(name string, value float64, labels ...string) {
	e.emit(name, prometheus.CounterValue, value, labels)
}

func (e emitter) emit(name string, kind prometheus.ValueType, value float64, labels []string) {
	description := e.descriptions[name]
	if description == nil { // not for this reader
		return
	}

	values := make([]string, len(labels))
	for i, label := range labels {
		values[i] = textutil.MetricLabel(label)
	}
	e.out <- prometheus.MustNewConstMetric(description, kind, value, values...)
}

func (e emitter) cluster(s *status.Cluster) {
	e.gauge("gdask_scheduler_threads", float64(s.Threads))

	memory := map[string]int64{"managed": 0, "unmanaged": 0, "spilled": 0, "limit": 0}
	for i := range s.Workers {
		w := &s.Workers[i]
		memory["managed"] += w.Managed
		memory["unmanaged"] += w.Unmanaged
		memory["spilled"] += w.Spilled
		memory["limit"] += w.MemoryLimit
	}

	for name, n := range memory {
		e.gauge("gdask_scheduler_memory_bytes", float64(n), name)
	}

	reasons := map[[2]string]int{}
	for _, r := range s.Reasons {
		reasons[[2]string{r.Code, string(r.Level)}]++
	}

	for labels, n := range reasons {
		e.gauge("gdask_scheduler_reasons", float64(n), labels[:]...)
	}

	j := cmp.Or(s.Journal, &status.Journal{})
	e.gauge("gdask_scheduler_journal_bytes", float64(j.Bytes))
	e.gauge("gdask_scheduler_journal_problem_seconds", j.ProblemSeconds)
	e.gauge("gdask_scheduler_absent_workers", float64(len(j.AbsentWorkers)))
}

func (e emitter) load(l *loop.Load) {
	e.gauge("dask_scheduler_tick_duration_maximum_seconds", l.RecentMax.Seconds())
	e.gauge("dask_scheduler_loop_saturation_ratio", l.Saturation)
	e.counter("dask_scheduler_loop_busy_seconds_total", l.Busy.Seconds())
	e.counter("dask_scheduler_loop_events_total", float64(l.Items))
	e.counter("dask_scheduler_tick_count_total", float64(l.Batches))
	e.counter("dask_scheduler_last_time_total", message.UnixNow())

	var gc debug.GCStats
	debug.ReadGCStats(&gc)
	e.counter("dask_scheduler_gc_collection_seconds_total", gc.PauseTotal.Seconds())
}

func (e emitter) peers(s *metricsSnapshot) {
	e.gauge("dask_scheduler_clients", float64(s.clients))
	e.gauge("dask_scheduler_desired_workers", float64(s.desired))
	for _, status := range []string{"idle", "partially_saturated", "saturated", "paused", "retiring"} {
		e.gauge("dask_scheduler_workers", float64(s.workers[status]), status)
	}

	e.counter("dask_scheduler_client_connections_added_total", float64(s.totals.ClientsAdded))
	e.counter("dask_scheduler_client_connections_removed_total", float64(s.totals.ClientsRemoved))
	e.counter("dask_scheduler_workers_added_total", float64(s.totals.WorkersAdded))
	e.counter("dask_scheduler_workers_removed_total", float64(s.totals.WorkersRemoved))

	for _, reason := range failure.Kinds() { // emit zeros so that the first exit shows as an increase
		e.counter("gdask_scheduler_worker_exits_total", float64(s.exits[reason]), reason)
	}
}

func (e emitter) tasks(s *taskStats) {
	for name, n := range s.states {
		e.gauge("dask_scheduler_tasks", float64(n), name)
	}

	e.gauge("dask_scheduler_task_groups", float64(s.groups))
	e.counter("dask_scheduler_tasks_forgotten_total", float64(s.forgotten))

	for i := range s.prefixes {
		p := &s.prefixes[i]
		e.gauge("dask_scheduler_tasks_output_bytes", float64(p.bytes), p.name)
		e.counter("dask_scheduler_tasks_suspicious_total", float64(p.suspicious), p.name)
		e.counter("dask_scheduler_tasks_compute_seconds_total", p.computeSeconds, p.name)
		e.counter("dask_scheduler_tasks_transfer_seconds_total", p.transferSeconds, p.name)
		e.counter("gdask_scheduler_runs_total", float64(p.runs), p.name)
		e.counter("gdask_scheduler_failed_runs_total", float64(p.failedRuns), p.name)

		for _, name := range slices.Sorted(maps.Keys(p.entered)) {
			e.counter("dask_scheduler_prefix_state_totals_total", float64(p.entered[name]), p.name, name)
		}
	}
}

func (e emitter) stealing(s *state.StealingStats) {
	for level := range s.Requests {
		// Match Python, which formats 1 as "1.0".
		label := strconv.FormatFloat(state.StealMultiplier(level), 'f', -1, 64)
		if !strings.Contains(label, ".") {
			label += ".0"
		}
		e.counter("dask_stealing_request_count_total", float64(s.Requests[level]), label)
		e.counter("dask_stealing_request_cost_total", s.Cost[level], label)
	}
}

// emitWorkerMetrics emits the custom metrics of worker classes and programs. The draft must not be finished.
func (e emitter) emitWorkerMetrics(draft *statusDraft) {
	byWorker := make(map[string][]usermetrics.Metric, len(draft.unparsed))
	for i, u := range draft.unparsed {
		byWorker[draft.cluster.Workers[i].Name] = usermetrics.Of(&wire.Metrics{Raw: u.raw, Extra: u.custom})
	}

	for _, m := range usermetrics.Merge(byWorker) {
		kind := prometheus.GaugeValue
		if m.IsCounter() {
			kind = prometheus.CounterValue
		}
		desc := prometheus.NewDesc(m.Name, m.Help, nil, m.Labels)
		e.out <- prometheus.MustNewConstMetric(desc, kind, m.Value) // already validated
	}
}

func (e emitter) semaphores(all []coord.SemaphoreStats) {
	seen := map[string]bool{}
	for _, s := range all {
		name := s.Name
		if seen[name] { // 1 and "1" format identically, and Prometheus rejects duplicates
			continue
		}

		seen[name] = true
		e.gauge("dask_semaphore_max_leases", float64(s.Max), name)
		e.gauge("dask_semaphore_active_leases", float64(s.Active), name)
		e.gauge("dask_semaphore_pending_leases", float64(s.Pending), name)
		e.gauge("dask_semaphore_average_pending_lease_time_s", s.AveragePending.Seconds(), name)
		e.counter("dask_semaphore_acquire_total", float64(s.Acquired), name)
		e.counter("dask_semaphore_release_total", float64(s.Released), name)
	}
}
