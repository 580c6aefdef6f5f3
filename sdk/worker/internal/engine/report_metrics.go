package engine

import (
	"cmp"
	"maps"
	"net/http"
	"runtime/metrics"
	"slices"
	"sync"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/worker/state"
)

// collector gathers Prometheus metrics, using Dask's names and help strings.
type collector struct{ worker *Worker }

// collectCustom adds the metrics of worker classes and programs, which choose their names and labels.
func (c *collector) collectCustom(out *metricsPage) {
	custom := map[string][]usermetrics.Metric{"": c.worker.plugins.userMetrics.metrics()}
	for _, m := range usermetrics.Merge(custom) {
		out.add(m)
	}
}

// collect adds the built-in metrics. Other local users can read them, so they must contain no text that a user chose.
func (c *collector) collect(out *metricsPage) {
	c.collectTasks(out)
	c.collectMemory(out)
	c.collectTransfers(out)
	c.collectSpilling(out)
	c.collectTicks(out)

	w := c.worker
	finished, failed := w.executor.Counts()
	out.gauge("dask_worker_threads", "Number of worker threads", float64(w.settings.NThreads))
	out.gauge("dask_worker_latency_seconds", "Latency of worker connection", w.session.latency.get().Seconds())
	out.counter("dask_worker_gc_collection_seconds_total", "Total time spent on garbage collection", collectionSeconds())
	out.counter("dask_worker_tasks_executed_total", "Total number of task runs completed since the worker was started",
		float64(finished))
	out.counter("dask_worker_tasks_failed_total", "Total number of task runs that failed since the worker was started",
		float64(failed))
}

// collectTasks counts tasks by state. As in Dask, spilled values are reported as a
// separate state.
func (c *collector) collectTasks(out *metricsPage) {
	counts := make(map[string]int)
	c.worker.inbox.Do(func(s *taskState) {
		s.machine.Each(func(t *state.Task) { counts[t.State.String()]++ })
	})

	if disk := c.worker.stats.Load().OnDisk; disk > 0 {
		counts["disk"] = disk
		counts["memory"] = max(counts["memory"]-disk, 0)
	}

	for name, n := range counts {
		out.gauge("dask_worker_tasks", "Number of tasks at worker.", float64(n), "state", name)
	}
}

func (c *collector) collectMemory(out *metricsPage) {
	process := c.worker.memoryInUse()
	s := c.worker.stats.Load()
	managed := min(process, c.worker.bytesInMemory())

	breakdown := map[string]int64{"managed": managed, "unmanaged": process - managed, "spilled": s.SpilledDisk}
	for typ, n := range breakdown {
		out.gauge("dask_worker_memory_bytes", "Memory breakdown", float64(n), "type", typ)
	}
}

func (c *collector) collectTransfers(out *metricsPage) {
	s := c.worker.stats.Load()
	t := &c.worker.transfers

	out.gauge("dask_worker_transfer_incoming_bytes", "Total size of open data transfers from other workers",
		float64(s.InFlightBytes))
	out.gauge("dask_worker_transfer_incoming_count", "Number of open data transfers from other workers",
		float64(s.InFlight))
	out.counter("dask_worker_transfer_incoming_count_total",
		"Total number of data transfers from other workers since the worker was started",
		float64(t.received.Load()))

	out.gauge("dask_worker_transfer_outgoing_bytes", "Total size of open data transfers to other workers",
		float64(t.sendingBytes.Load()))
	out.gauge("dask_worker_transfer_outgoing_count", "Number of open data transfers to other workers",
		float64(t.sending.Load()))
	out.counter("dask_worker_transfer_outgoing_bytes_total",
		"Total size of data transfers to other workers since the worker was started "+
			"(including in-progress and failed transfers)",
		float64(t.sentBytes.Load()))
	out.counter("dask_worker_transfer_outgoing_count_total",
		"Total number of data transfers to other workers since the worker was started",
		float64(t.sent.Load()))
}

// collectSpilling reports spill metrics, unless spilling is disabled.
func (c *collector) collectSpilling(out *metricsPage) {
	l := c.worker.memoryLimits()
	if l.Target <= 0 && l.Spill <= 0 {
		return
	}

	const helpSuffix = " memory and disk accesses caused by managed data since the latest worker restart"
	s := c.worker.stats.Load()

	report := func(activity string, bytes, count int64) {
		out.counter("dask_worker_spill_bytes_total", "Total size of"+helpSuffix, float64(bytes), "activity", activity)
		out.counter("dask_worker_spill_count_total", "Total number of"+helpSuffix, float64(count), "activity", activity)
	}
	report("memory-read", s.ReadBytes, s.Reads)

	for _, a := range c.worker.spiller.Stats() {
		report(a.Activity, a.Bytes, a.Count)
		out.counter("dask_worker_spill_time_seconds_total",
			"Total time spent spilling/unspilling since the latest worker restart",
			a.Duration.Seconds(), "activity", a.Activity)
	}
}

func (c *collector) collectTicks(out *metricsPage) {
	ticks := &c.worker.memory.ticks
	count, _ := ticks.last()
	out.gauge("dask_worker_tick_duration_maximum_seconds",
		"Maximum tick duration observed since Prometheus last scraped metrics",
		ticks.takeLongest(time.Now()).Seconds())
	out.counter("dask_worker_tick_count_total", "Total number of ticks observed since the server started", float64(count))
}

// collectionSeconds returns the total CPU time spent on garbage collection.
func collectionSeconds() float64 {
	s := []metrics.Sample{{Name: "/cpu/classes/gc/total:cpu-seconds"}}
	metrics.Read(s)
	if s[0].Value.Kind() != metrics.KindFloat64 {
		return 0 // not supported by this Go version
	}
	return s[0].Value.Float64()
}

// metricsPage holds the metrics for one response. It uses the Prometheus encoder but not
// the registry, because the worker already has all the values and the registry would add
// four modules to every plugin.
type metricsPage struct{ families map[string]*dto.MetricFamily }

func newMetricsPage() *metricsPage { return &metricsPage{families: map[string]*dto.MetricFamily{}} }

// gauge adds a gauge. The optional label is a name followed by a value.
func (p *metricsPage) gauge(name, help string, v float64, label ...string) {
	p.addTo(name, help, dto.MetricType_GAUGE, &dto.Metric{Label: labelPairs(label), Gauge: &dto.Gauge{Value: &v}})
}

func (p *metricsPage) counter(name, help string, v float64, label ...string) {
	p.addTo(name, help, dto.MetricType_COUNTER, &dto.Metric{Label: labelPairs(label), Counter: &dto.Counter{Value: &v}})
}

// add adds a metric reported by a worker class or program.
func (p *metricsPage) add(m usermetrics.Metric) {
	var labels []string
	for _, name := range slices.Sorted(maps.Keys(m.Labels)) {
		labels = append(labels, name, m.Labels[name])
	}

	if m.IsCounter() {
		p.counter(m.Name, m.Help, m.Value, labels...)
	} else {
		p.gauge(m.Name, m.Help, m.Value, labels...)
	}
}

// labelPairs builds labels from alternating names and values.
func labelPairs(namesAndValues []string) (pairs []*dto.LabelPair) {
	for pair := range slices.Chunk(namesAndValues, 2) {
		pairs = append(pairs, &dto.LabelPair{Name: &pair[0], Value: &pair[1]})
	}
	return pairs
}

func (p *metricsPage) addTo(name, help string, typ dto.MetricType, m *dto.Metric) {
	f := p.families[name]
	if f == nil {
		f = &dto.MetricFamily{Name: &name, Help: &help, Type: &typ}
		p.families[name] = f
	}
	f.Metric = append(f.Metric, m)
}

// sorted returns the metrics sorted by name and then by label values.
func (p *metricsPage) sorted() []*dto.MetricFamily {
	all := slices.SortedFunc(maps.Values(p.families), func(a, b *dto.MetricFamily) int {
		return cmp.Compare(a.GetName(), b.GetName())
	})
	for _, f := range all {
		slices.SortFunc(f.Metric, func(a, b *dto.Metric) int {
			return slices.CompareFunc(a.Label, b.Label, func(a, b *dto.LabelPair) int {
				return cmp.Compare(a.GetValue(), b.GetValue())
			})
		})
	}
	return all
}

// ServeHTTP writes the metrics in the requested format, either Prometheus text or
// protocol buffers.
func (p *metricsPage) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	format := expfmt.NegotiateAccept(r.Header, expfmt.DefaultAcceptedFormats()...)
	rw.Header().Set("Content-Type", string(format))
	encoder := expfmt.NewEncoder(rw, format)
	for _, f := range p.sorted() {
		if err := encoder.Encode(f); err != nil {
			return // client disconnected
		}
	}
}

// ticks measures how regularly the worker is scheduled. A late tick means that the
// process was starved of CPU time.
type ticks struct {
	mu       sync.Mutex    // guards the fields below
	count    int64         // ticks since the worker started
	previous time.Time     // of the last tick; zero after an intentional sleep
	interval time.Duration // between the last two ticks
	longest  time.Duration // longest interval since the last call to takeLongest
}

func (t *ticks) add(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.count++
	if !t.previous.IsZero() {
		t.interval = now.Sub(t.previous)
		t.longest = max(t.longest, t.interval)
	}
	t.previous = now
}

// interrupt excludes the current interval, because the worker is about to sleep intentionally.
func (t *ticks) interrupt() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.previous = time.Time{}
}

// last returns the tick count and the most recent interval.
func (t *ticks) last() (count int64, interval time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count, t.interval
}

// takeLongest returns the longest interval since the previous call, including the one in
// progress.
func (t *ticks) takeLongest(now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()

	longest := t.longest
	t.longest = 0
	if !t.previous.IsZero() {
		longest = max(longest, now.Sub(t.previous))
	}
	return longest
}
