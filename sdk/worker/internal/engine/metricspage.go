package engine

import (
	"cmp"
	"maps"
	"net/http"
	"slices"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"github.com/gdask/gdask/sdk/helper/usermetrics"
)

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
