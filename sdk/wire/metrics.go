package wire

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tinylib/msgp/msgp"
)

// MarshalMsg implements msgp.Marshaler. It writes Raw if set, and otherwise the map that
// Dask's scheduler and dashboard expect.
func (z Metrics) MarshalMsg(b []byte) ([]byte, error) {
	if len(z.Raw) > 0 {
		return append(b, z.Raw...), nil
	}

	extra := z.extra()
	b = msgp.AppendMapHeader(b, 13+uint32(len(extra)))
	b = msgp.AppendFloat64(msgp.AppendString(b, "cpu"), z.CPU)
	b = msgp.AppendInt64(msgp.AppendString(b, "memory"), z.Memory)
	b = msgp.AppendInt64(msgp.AppendString(b, "managed_bytes"), z.Managed)

	b = msgp.AppendMapHeader(msgp.AppendString(b, "spilled_bytes"), 2)
	b = msgp.AppendInt64(msgp.AppendString(b, "memory"), z.SpilledMem)
	b = msgp.AppendInt64(msgp.AppendString(b, "disk"), z.SpilledDisk)

	b = z.appendCounts(msgp.AppendString(b, "task_counts"))
	b = z.Transfer.append(msgp.AppendString(b, "transfer"))

	b = msgp.AppendMapHeader(msgp.AppendString(b, "bandwidth"), 3)
	b = msgp.AppendFloat64(msgp.AppendString(b, "total"), z.Bandwidth)
	b = msgp.AppendMapHeader(msgp.AppendString(b, "workers"), 0)
	b = msgp.AppendMapHeader(msgp.AppendString(b, "types"), 0)

	b = msgp.AppendMapHeader(msgp.AppendString(b, "digests_total_since_heartbeat"), 0)
	b = msgp.AppendFloat64(msgp.AppendString(b, "event_loop_interval"), z.Tick)
	b = msgp.AppendInt(msgp.AppendString(b, "num_fds"), z.FDs)
	b = msgp.AppendFloat64(msgp.AppendString(b, "time"), z.Time)
	b = z.Net.append(msgp.AppendString(b, "host_net_io"))
	b = z.Disk.append(msgp.AppendString(b, "host_disk_io"))

	for _, e := range extra {
		b = append(b, e...)
	}

	return b, nil
}

func (z *Metrics) appendCounts(b []byte) []byte {
	b = msgp.AppendMapHeader(b, 6)
	b = msgp.AppendInt(msgp.AppendString(b, "executing"), z.Executing)
	b = msgp.AppendInt(msgp.AppendString(b, "long-running"), z.LongRunning)
	b = msgp.AppendInt(msgp.AppendString(b, "ready"), z.Ready)
	b = msgp.AppendInt(msgp.AppendString(b, "fetch"), z.Fetching)
	b = msgp.AppendInt(msgp.AppendString(b, "missing"), z.Missing)
	return msgp.AppendInt(msgp.AppendString(b, "memory"), z.InMemory)
}

func (r *Rates) append(b []byte) []byte {
	b = msgp.AppendMapHeader(b, 2)
	b = msgp.AppendFloat64(msgp.AppendString(b, "read_bps"), r.Read)
	return msgp.AppendFloat64(msgp.AppendString(b, "write_bps"), r.Write)
}

func (t *Transfer) append(b []byte) []byte {
	b = msgp.AppendMapHeader(b, 6)
	b = msgp.AppendInt64(msgp.AppendString(b, "incoming_bytes"), t.InBytes)
	b = msgp.AppendInt(msgp.AppendString(b, "incoming_count"), t.InCount)
	b = msgp.AppendInt64(msgp.AppendString(b, "incoming_count_total"), t.InCountTotal)
	b = msgp.AppendInt64(msgp.AppendString(b, "outgoing_bytes"), t.OutBytes)
	b = msgp.AppendInt(msgp.AppendString(b, "outgoing_count"), t.OutCount)
	return msgp.AppendInt64(msgp.AppendString(b, "outgoing_count_total"), t.OutCountTotal)
}

// DiskProblem names the metric that reports why a worker cannot write values to disk. It
// is only present while the problem lasts.
const DiskProblem = "gdask_disk_problem"

// BusyPythonTasks names the metric that accompanies [SilentPython] on Linux. It has one line with the [Key.Short] of each
// Python task whose thread is using a CPU.
const BusyPythonTasks = "gdask_busy_python_tasks"

// OverdueFunctions names the metric that lists the tasks whose functions are still
// running past their timeout. It is only present while there are such tasks.
const OverdueFunctions = "gdask_overdue_functions"

// SilentPython names the metric that reports how long a Go worker's Python process has
// been unresponsive, for example because a task holds the GIL. It is only present while
// the process is unresponsive.
const SilentPython = "gdask_silent_python"

// WorkerClass and WorkerClassVersion are the keys for the worker's class and class
// version in the "extra" field of its registration. In Python, they are set through the
// startup_information of distributed.Worker.
const (
	WorkerClass        = "gdask_class"
	WorkerClassVersion = "gdask_class_version"
)

// WorkerClassModules is the key in "extra" for the project modules that the worker's Python classes have loaded. Its value
// is a JSON object, which maps each module's name to its "file" and "checksum".
const WorkerClassModules = "gdask_class_modules"

// WorkerBuild is the key in "extra" for the build of gdask that the worker's engine comes from.
const WorkerBuild = "gdask_build"

// WorkerPage is the operation that requests the page of a worker's class. It is also the
// key in "extra" that advertises such a page.
const WorkerPage = "gdask_page"

// ExtraText returns the custom string metric with the given name, or "" if there is none.
func (z *Metrics) ExtraText(name string) string {
	if text, ok := z.Extra[name].(string); ok {
		return text
	}

	value, _ := Opaque{Raw: z.Raw}.Field(name)
	text, _, _ := msgp.ReadStringBytes(value.Raw)
	return text
}

// ownMetrics lists the names of Dask's built-in metrics.
var ownMetrics = []string{
	"cpu", "memory", "managed_bytes", "spilled_bytes", "task_counts", "transfer", "bandwidth",
	"digests_total_since_heartbeat", "event_loop_interval", "num_fds", "time", "host_net_io", "host_disk_io",
}

// extra returns the encoded entries of Extra, sorted by name. Values of unsupported types
// are formatted as strings. Like Dask, it omits entries that collide with a built-in
// metric.
func (z *Metrics) extra() [][]byte {
	var entries [][]byte
	for _, name := range slices.Sorted(maps.Keys(z.Extra)) {
		if slices.Contains(ownMetrics, name) {
			continue
		}

		b, err := AppendValue(msgp.AppendString(nil, name), z.Extra[name])
		if err != nil {
			b = msgp.AppendString(msgp.AppendString(nil, name), fmt.Sprint(z.Extra[name]))
		}
		entries = append(entries, b)
	}
	return entries
}

// UnmarshalMsg implements msgp.Unmarshaler. Fields of an unexpected type are ignored.
func (z *Metrics) UnmarshalMsg(b []byte) ([]byte, error) {
	rest, err := skip(b)
	if err != nil {
		return b, err
	}

	raw := b[:len(b)-len(rest)]
	*z = Metrics{}
	if msgp.NextType(raw) != msgp.MapType {
		return rest, nil
	}
	z.Raw = append([]byte(nil), raw...)

	// num returns the number at a path of nested map keys, or 0.
	num := func(m []byte, names ...string) float64 {
		for _, n := range names {
			m = fieldOf(m, n)
			if m == nil {
				return 0
			}
		}

		f, _, err := readNumber(m)
		if err != nil {
			return 0 // the metric is simply not displayed
		}
		return f
	}

	z.CPU = num(raw, "cpu")
	z.Memory = int64(num(raw, "memory"))
	z.Managed = int64(num(raw, "managed_bytes"))
	z.SpilledMem = int64(num(raw, "spilled_bytes", "memory"))
	z.SpilledDisk = int64(num(raw, "spilled_bytes", "disk"))

	z.Executing = int(num(raw, "task_counts", "executing"))
	z.LongRunning = int(num(raw, "task_counts", "long-running"))
	z.Ready = int(num(raw, "task_counts", "ready"))
	z.InMemory = int(num(raw, "task_counts", "memory"))
	z.Fetching = int(num(raw, "task_counts", "fetch"))
	z.Missing = int(num(raw, "task_counts", "missing"))

	z.Bandwidth = num(raw, "bandwidth", "total")
	z.Tick = num(raw, "event_loop_interval")
	z.FDs = int(num(raw, "num_fds"))
	z.Time = num(raw, "time")
	z.Net = Rates{Read: num(raw, "host_net_io", "read_bps"), Write: num(raw, "host_net_io", "write_bps")}
	z.Disk = Rates{Read: num(raw, "host_disk_io", "read_bps"), Write: num(raw, "host_disk_io", "write_bps")}

	z.Transfer = Transfer{
		InBytes:       int64(num(raw, "transfer", "incoming_bytes")),
		OutBytes:      int64(num(raw, "transfer", "outgoing_bytes")),
		InCount:       int(num(raw, "transfer", "incoming_count")),
		OutCount:      int(num(raw, "transfer", "outgoing_count")),
		InCountTotal:  int64(num(raw, "transfer", "incoming_count_total")),
		OutCountTotal: int64(num(raw, "transfer", "outgoing_count_total")),
	}

	return rest, nil
}

// Msgsize implements msgp.Sizer.
func (z Metrics) Msgsize() int { return max(600, len(z.Raw)) }
