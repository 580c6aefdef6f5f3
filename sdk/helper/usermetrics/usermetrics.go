// Package usermetrics exports custom metrics from worker classes and programs to
// Prometheus. Each worker validates its metrics, serves them at its own endpoint and
// sends them with its heartbeats. The scheduler serves the metrics of all workers.
package usermetrics

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/wire"
)

// Field is the key under which a heartbeat's metrics include the custom metrics.
const Field = "gdask_user_metrics"

// Metric is a single metric sample.
type Metric struct {
	Name   string
	Help   string
	Value  float64
	Labels map[string]string
}

// maxMetrics limits the number of metrics that a worker sends per heartbeat.
const maxMetrics = 1000

// workerLabel identifies the worker at the scheduler's endpoint.
const workerLabel = "worker"

var (
	validName  = lazyregexp.New(`^[a-zA-Z_:][a-zA-Z0-9_:]*$`)
	validLabel = lazyregexp.New(`^[a-zA-Z_][a-zA-Z0-9_]*$`)
	invalid    = lazyregexp.New(`[^a-zA-Z0-9_:]`)

	// reserved lists the name prefixes used by built-in metrics.
	reserved = []string{"dask_", "gdask_", "go_", "process_", "promhttp_"}
)

// CleanName converts name to a valid Prometheus metric name, such as "gpu load" to gpu_load.
func CleanName(name string) string {
	name = invalid().ReplaceAllString(name, "_")
	if name != "" && name[0] >= '0' && name[0] <= '9' {
		return "_" + name
	}
	return name
}

// Check returns an error if the metric's name or labels are invalid.
func (m *Metric) Check() error {
	if !validName().MatchString(m.Name) {
		return fmt.Errorf("invalid metric name %q: use only letters, digits and _, such as cache_hits_total", m.Name)
	}

	for _, r := range reserved {
		if strings.HasPrefix(m.Name, r) {
			return fmt.Errorf("invalid metric name %q: the prefix %s is reserved by gdask", m.Name, r)
		}
	}

	for name := range m.Labels {
		if !validLabel().MatchString(name) || strings.HasPrefix(name, "__") {
			return fmt.Errorf("metric %s: invalid label name %q: use only letters, digits and _", m.Name, name)
		}
		if name == workerLabel {
			return fmt.Errorf("metric %s: label %q is reserved for the worker name; use a different label", m.Name, name)
		}
	}

	return nil
}

// id returns a key that uniquely identifies the metric's name and labels.
func (m *Metric) id() string {
	labels := make([]string, 0, len(m.Labels))
	for name, value := range m.Labels {
		if value != "" { // to Prometheus, an empty label is the same as none
			labels = append(labels, fmt.Sprintf("%s=%q", name, value))
		}
	}

	slices.Sort(labels)
	return m.Name + "{" + strings.Join(labels, ",") + "}"
}

// Select returns the valid metrics, sorted by name, and errors for the rest.
func Select(all []Metric) (valid []Metric, errs []error) {
	seen := make(map[string]bool, len(all))
	for _, m := range all {
		err := m.Check()
		if id := m.id(); err == nil && seen[id] {
			err = fmt.Errorf("duplicate metric %s; use labels to distinguish the values", strings.TrimSuffix(id, "{}"))
		} else {
			seen[id] = true
		}

		if err != nil {
			errs = append(errs, err)
			continue
		}
		valid = append(valid, m)
	}

	if len(valid) > maxMetrics {
		errs = append(errs, fmt.Errorf("more than %d metrics; dropping %s and all later ones",
			maxMetrics, valid[maxMetrics].id()))
		valid = valid[:maxMetrics]
	}

	slices.SortStableFunc(valid, func(a, b Metric) int { return cmp.Compare(a.Name, b.Name) })
	return valid, errs
}

// Encode returns metrics in the form stored under [Field] in a heartbeat.
func Encode(metrics []Metric) []any {
	list := make([]any, len(metrics))
	for i, m := range metrics {
		labels := make(map[string]any, len(m.Labels))
		for name, value := range m.Labels {
			labels[name] = value
		}
		list[i] = map[string]any{"name": m.Name, "help": m.Help, "value": m.Value, "labels": labels}
	}
	return list
}

// Of returns the custom metrics in a heartbeat. It skips unrecognized entries, which a
// newer worker may send.
func Of(heartbeat *wire.Metrics) []Metric {
	list, _ := heartbeat.Extra[Field].([]any)
	if field, ok := (wire.Opaque{Raw: heartbeat.Raw}).Field(Field); ok {
		v, _, _ := msgp.ReadIntfBytes(field.Raw)
		list, _ = v.([]any)
	}

	metrics := make([]Metric, 0, len(list))
	for _, v := range list {
		fields, _ := v.(map[string]any)
		m := Metric{Labels: map[string]string{}}
		m.Name, _ = fields["name"].(string)
		m.Help, _ = fields["help"].(string)
		m.Value, _ = fields["value"].(float64)

		labels, _ := fields["labels"].(map[string]any)
		for name, value := range labels {
			m.Labels[name], _ = value.(string)
		}
		metrics = append(metrics, m)
	}

	valid, _ := Select(metrics)
	return valid
}

// IsCounter reports whether the metric is a counter according to Prometheus naming conventions.
func (m *Metric) IsCounter() bool { return strings.HasSuffix(m.Name, "_total") }

// Merge merges metrics, keyed by worker name, for serving at one endpoint. The result
// has escaped strings, one help string per metric name, and a worker label. A
// worker's own endpoint passes its metrics under the key "".
func Merge(byWorker map[string][]Metric) []Metric {
	help := map[string]string{} // workers may run different versions of a class
	var all []Metric
	for worker, metrics := range byWorker {
		for _, m := range metrics {
			if _, ok := help[m.Name]; !ok {
				help[m.Name] = textutil.Escape(m.Help)
			}

			labels := map[string]string{}
			if worker != "" {
				labels[workerLabel] = textutil.MetricLabel(worker)
			}

			for name, value := range m.Labels {
				labels[name] = textutil.MetricLabel(value)
			}
			all = append(all, Metric{Name: m.Name, Help: help[m.Name], Value: m.Value, Labels: labels})
		}
	}

	return all
}
