package bench

import (
	"fmt"
	"slices"
)

// Record is one measurement of a workload: the median, minimum and maximum over its
// repeats. It is printed as one line of JSON.
type Record struct {
	Workload string  `json:"workload"`
	Mode     string  `json:"mode"` // processes or threads
	N        int     `json:"n,omitempty"`
	Result   string  `json:"figure"`
	Unit     string  `json:"unit"`
	Median   float64 `json:"median"`
	Min      float64 `json:"min"`
	Max      float64 `json:"max"`
	Repeats  int     `json:"repeats"`

	// Reference is Dask's result, and Ratio is the improvement factor over it. Both are 0
	// if Dask was not measured.
	Reference float64 `json:"reference,omitempty"`
	Ratio     float64 `json:"ratio,omitempty"`

	// OfRawTCP is Median divided by a plain TCP connection's median, measured in
	// alternating runs.
	OfRawTCP float64 `json:"of_raw_tcp,omitempty"`

	// Peer is the system measured in alternating runs, PeerMedian is its median, and
	// OfPeer is the ratio of Median to PeerMedian.
	Peer       string  `json:"peer,omitempty"`
	PeerMedian float64 `json:"peer_median,omitempty"`
	OfPeer     float64 `json:"of_peer,omitempty"`

	// Target is the range that Median should be in at full scale, such as "< 1".
	Target string `json:"target,omitempty"`
}

// samples holds the values of one measurement, one per repeat.
type samples struct {
	metric, unit string
	n            int
	values       []float64
	target       string
}

func (s samples) record(workload, mode string) Record {
	r := Record{
		Workload: workload,
		Mode:     mode,
		N:        s.n,
		Result:   s.metric,
		Unit:     s.unit,
		Repeats:  len(s.values),
		Target:   s.target,
		Median:   median(s.values),
		Min:      round(slices.Min(s.values)),
		Max:      round(slices.Max(s.values)),
	}

	if ref, ok := daskResults[resultKey{workload, s.metric, s.n}]; ok {
		r.Reference = ref.value
		r.Ratio = round(r.Median / ref.value)
		if ref.lowerIsBetter {
			r.Ratio = round(ref.value / r.Median)
		}
	}
	return r
}

func median(values []float64) float64 {
	v := slices.Sorted(slices.Values(values))
	m := len(v) / 2
	if len(v)%2 == 1 {
		return round(v[m])
	}
	return round((v[m-1] + v[m]) / 2)
}

// round rounds x to four significant digits.
func round(x float64) float64 {
	var out float64
	if _, err := fmt.Sscan(fmt.Sprintf("%.4g", x), &out); err != nil {
		return x
	}
	return out
}

// String formats the record as one line.
func (r Record) String() string {
	name := r.Workload
	if r.N > 0 {
		name = fmt.Sprintf("%s %d", r.Workload, r.N)
	}

	s := fmt.Sprintf("%-22s %-22s %12.6g %-12s", name, r.Result, r.Median, r.Unit)
	if r.Reference > 0 && r.Peer == "" {
		s += fmt.Sprintf(" %8.4g x Dask's %g", r.Ratio, r.Reference)
	}
	if r.OfRawTCP > 0 {
		s += fmt.Sprintf(" %8.4g x raw TCP", r.OfRawTCP)
	}
	if r.Peer != "" {
		s += fmt.Sprintf(" %8.4g x %s's %.4g", r.OfPeer, r.Peer, r.PeerMedian)
	}
	if r.Target != "" {
		s += " target " + r.Target
	}
	return s
}

// ReferenceLabel describes how the reference numbers were measured.
const ReferenceLabel = "Dask 2026.11.0 (tree, fan and memory: 2026.7.1), recorded on another machine " +
	"with two cores, using default settings and two single-threaded worker processes"

type resultKey struct {
	workload, metric string
	n                int
}

type daskResult struct {
	value         float64
	lowerIsBetter bool
}

// daskResults holds Dask's results for the same workloads. See [ReferenceLabel].
var daskResults = map[resultKey]daskResult{
	{"startup", "start", 0}:                     {563, true},
	{"noop", "rate", 10_000}:                    {618, false},
	{"latency", "p50", 1000}:                    {10_672, true},
	{"chain", "per task", 1000}:                 {5699, true},
	{"tree", "rate", 1<<14 - 1}:                 {591, false},
	{"fan", "rate", 10_002}:                     {603, false},
	{"transfer", "large", 0}:                    {2029, false},
	{"transfer", "small", 1000}:                 {820, false},
	{"memory", "worker idle", 0}:                {75, true},
	{"memory", "scheduler idle", 0}:             {75, true},
	{"memory", "scheduler per task", heldTasks}: {3900, true},
}
