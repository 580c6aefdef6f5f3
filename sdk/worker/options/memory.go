package options

import (
	"errors"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/field"
)

// Memory configures how a worker responds to memory pressure. Each threshold is a
// fraction of the worker's memory limit, and 0 disables it.
//
// Workers in the same process share its memory. Each is charged for its own values plus a
// share of the remainder proportional to its memory limit.
type Memory struct {
	// Target is the size of in-memory values above which the least needed ones are
	// spilled to disk.
	Target float64

	// Spill is the process memory above which values are spilled to disk.
	Spill float64

	// Pause is the process memory above which no new tasks or transfers start.
	Pause float64

	// Terminate is the process memory above which gdask kills and restarts the worker
	// process, which is not possible for in-process workers. Program hosts count toward
	// this threshold too, and if there are any, the largest is killed.
	Terminate float64

	// Transfer is the total size of incoming transfers above which no new transfer starts.
	Transfer float64

	// MaxSpill is the maximum number of bytes spilled to disk. Zero means no limit.
	MaxSpill int64

	// Compression is the compression mode for spilled values: "auto" compresses them only
	// if the disk is slow or short of space, "always" whenever they shrink, and "none" never.
	Compression string

	// Interval is how often process memory is sampled. Zero means 100 ms.
	Interval time.Duration
}

// DefaultMemory returns Dask's defaults: Target 0.6, Spill 0.7, Pause 0.8, Terminate 0.95
// and Transfer 0.1, sampled every 100 ms.
func DefaultMemory() Memory {
	return Memory{
		Target:      0.60,
		Spill:       0.70,
		Pause:       0.80,
		Terminate:   0.95,
		Transfer:    0.10,
		Compression: "auto",
		Interval:    100 * time.Millisecond,
	}
}

// Check returns an error that lists every invalid field.
func (m Memory) Check() error {
	fractions := map[string]float64{
		"Target":    m.Target,
		"Spill":     m.Spill,
		"Pause":     m.Pause,
		"Terminate": m.Terminate,
		"Transfer":  m.Transfer,
	}

	var errs []error
	for name, f := range fractions {
		if !(f >= 0 && f <= 1) { // also rejects NaN
			errs = append(errs, field.Errorf("%s is %v; must be a fraction of the memory limit up to 1, or 0 to disable",
				field.Name("Memory."+name), f))
		}
	}

	if m.MaxSpill < 0 {
		errs = append(errs, field.Errorf("%s is %d; must be a positive number of bytes, or 0 for no limit",
			field.Name("Memory.MaxSpill"), m.MaxSpill))
	}

	switch strings.ToLower(m.Compression) {
	case "", "auto", "always", "none":
	default:
		errs = append(errs, field.Errorf("%s is %q; must be auto, always or none",
			field.Name("Memory.Compression"), m.Compression))
	}

	return errors.Join(errs...)
}
