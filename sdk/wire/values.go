package wire

import (
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/units"
)

// KeyAddresses maps keys to worker addresses: {key: [address, ...]}.
type KeyAddresses []KeyAddress

// KeyAddress is one entry of KeyAddresses.
type KeyAddress struct {
	Key       Key
	Addresses []string
}

// KeySizes maps keys to sizes in bytes: {key: n}.
type KeySizes []KeySize

// KeySize is one entry of KeySizes.
type KeySize struct {
	Key    Key
	Nbytes int64
}

// KeySet is a collection of keys. It is encoded as an array, and can also be decoded from
// {"__Set__": true, "as-list": [...]}.
type KeySet []Key

// DataMap maps keys to values: {key: value}.
type DataMap []DataItem

// DataItem is one entry of DataMap.
type DataItem struct {
	Key   Key
	Value Opaque
}

// Resources maps resource names to amounts. A nil map is encoded as nil.
type Resources map[string]float64

// Duration is a number of seconds. Python may send a number or a string such as "100 ms".
type Duration float64

// Number is a msgpack integer or float. Nil is read as 0.
type Number float64

// Metrics holds a worker's metrics. Fields that Python sends but gdask does not parse are
// preserved in Raw.
type Metrics struct {
	CPU         float64 // percent of one core
	Memory      int64   // process RSS in bytes, or the worker's share of it
	Managed     int64   // bytes of task results, in memory or on disk
	SpilledMem  int64   // in-memory size of the spilled results
	SpilledDisk int64   // on-disk size of the spilled results
	Executing   int     // task counts by state
	LongRunning int
	Ready       int
	Fetching    int
	Missing     int
	InMemory    int // includes spilled results
	Transfer    Transfer
	Bandwidth   float64 // bytes per second
	Tick        float64 // seconds between memory checks
	FDs         int     // open file descriptors
	Time        float64 // sample time, in Unix seconds
	Net, Disk   Rates   // host-wide I/O rates
	Raw         []byte  // the msgpack map as received

	// Extra holds custom metrics by name. The values should be simple types.
	Extra map[string]any
}

// Rates holds I/O rates in bytes per second.
type Rates struct{ Read, Write float64 }

// Transfer summarizes a worker's data transfers with its peers.
type Transfer struct {
	InBytes, OutBytes           int64 // transfers in progress
	InCount, OutCount           int   // transfers in progress
	InCountTotal, OutCountTotal int64 // since the worker started
}

// Priority orders tasks; lower values run first. Dask uses the triple (-user priority,
// generation, order within the graph), and workers append their own counter.
type Priority []float64

// MarshalMsg implements msgp.Marshaler. It writes a number of seconds.
func (d Duration) MarshalMsg(b []byte) ([]byte, error) { return msgp.AppendFloat64(b, float64(d)), nil }

// UnmarshalMsg implements msgp.Unmarshaler. It accepts numbers, strings such as "100 ms",
// and nil.
func (d *Duration) UnmarshalMsg(b []byte) ([]byte, error) {
	if msgp.NextType(b) != msgp.StrType {
		f, rest, err := readNumber(b)
		*d = Duration(f)
		return rest, err
	}

	s, rest, err := msgp.ReadStringBytes(b)
	if err != nil {
		return b, err
	}

	v, err := units.ParseDuration(s)
	if err != nil {
		return b, fmt.Errorf("wire: %w", err)
	}

	*d = Duration(v.Seconds())
	return rest, nil
}

// Msgsize implements msgp.Sizer.
func (d Duration) Msgsize() int { return 9 }

// IsZero reports whether k is empty. The generated code omits optional fields that are zero.
func (k Key) IsZero() bool { return k == "" }

// IsZero reports whether z is nil. The generated code omits optional fields that are zero.
func (z Resources) IsZero() bool { return z == nil }

// IsZero reports whether z is empty. The generated code omits optional fields that are zero.
func (z KeySizes) IsZero() bool { return len(z) == 0 }

// IsZero reports whether z is empty. The generated code omits optional fields that are zero.
func (z TaskDefs) IsZero() bool { return len(z) == 0 }

// IsZero reports whether z is empty. The generated code omits optional fields that are zero.
func (z KeyAddresses) IsZero() bool { return len(z) == 0 }
