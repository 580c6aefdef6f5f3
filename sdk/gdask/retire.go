package gdask

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// RetireOptions selects the workers that [Admin.RetireWorkers] retires. Set either Workers or N.
type RetireOptions struct {
	// Workers lists the addresses or names of the workers to retire.
	Workers []string

	// N is the number of workers to retire. The scheduler prefers idle workers that hold
	// little data.
	N int

	// Close also stops the worker processes. Otherwise they only leave the scheduler.
	Close bool

	// Timeout limits the time spent copying data and finishing tasks. Zero means one minute.
	Timeout time.Duration
}

// RetireReport is the result of [Admin.RetireWorkers].
type RetireReport struct {
	// Retired lists the addresses of the workers that were retired.
	Retired []string

	// Kept maps the address of each worker that could not be retired to the reason.
	Kept map[string]string
}

// RetireWorkers gracefully removes workers without losing data: they receive no new
// tasks, finish their running tasks, and have their results copied to other workers. A
// worker is kept if no other worker can take its results. This is not an error; the
// reason is reported in RetireReport.Kept.
func (a Admin) RetireWorkers(ctx context.Context, o RetireOptions) (RetireReport, error) {
	if (o.Workers == nil && o.N < 1) || (o.Workers != nil && o.N != 0) {
		return RetireReport{}, fmt.Errorf("gdask: RetireWorkers called with %d workers and N=%d; set either Workers or N",
			len(o.Workers), o.N)
	}

	fields := []any{"close_workers", o.Close, "report", true, "stimulus_id", a.c.ID()}
	fields = append(fields, optionalField("workers", o.Workers)...)
	if o.Workers == nil {
		fields = append(fields, "n", o.N)
	}
	if o.Timeout > 0 {
		fields = append(fields, "timeout", fmt.Sprintf("%.3f s", o.Timeout.Seconds()))
	}

	call := a.c.client.CallRepeatable
	if o.Workers == nil { // a second request would choose N more
		call = a.c.client.Call
	}

	reply, err := call(ctx, "retire_workers", fields...)
	if err != nil {
		return RetireReport{}, err
	}

	report := RetireReport{Kept: map[string]string{}}

	retired, _ := reply.Field("retired")
	retiredErr := eachEntry(retired.Raw, func(address wire.Key, _ []byte) {
		report.Retired = append(report.Retired, address.String())
	})
	slices.Sort(report.Retired)

	kept, _ := reply.Field("kept")
	keptErr := eachEntry(kept.Raw, func(address wire.Key, reason []byte) {
		report.Kept[address.String()] = textOf(reason)
	})

	return report, errors.Join(retiredErr, keptErr)
}
