package suite

import (
	"context"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
)

// benchProgram measures batched runs, single runs and the transfer of large values.
func benchProgram(ctx context.Context, e *env, p *startedProgram) error {
	const batches, size = 100, 64
	done := 0
	start := time.Now()

	for range batches {
		runs := make([]programhost.Run, size)
		for i := range runs {
			var err error
			if runs[i], err = p.newRun(echoName, int64(i)); err != nil {
				return err
			}
		}

		seen := len(p.work.received.list())
		if err := p.send(runs...); err != nil {
			return err
		}

		n, err := p.countResults(ctx, seen, size)
		if err != nil {
			return err
		}
		done += n
	}

	e.logf("calls in batches of %d: %.0f per second", size, float64(done)/time.Since(start).Seconds())

	const single = 200
	start = time.Now()
	for range single {
		if _, err := p.call(ctx, echoName, int64(1)); err != nil {
			return err
		}
	}
	e.logf("round trip of a single call: %v", (time.Since(start) / single).Round(time.Microsecond))

	r, err := p.call(ctx, largeName, largeSize)
	if err != nil {
		return err
	}

	start = time.Now()
	if _, err := p.valueOf(ctx, r); err != nil {
		return err
	}

	e.logf("transfer rate of a large value to the worker: %.0f MiB/s",
		float64(largeSize)/(1<<20)/time.Since(start).Seconds())
	return nil
}

// countResults skips the first seen messages, waits for the given number of results, and
// returns how many of them succeeded.
func (p *startedProgram) countResults(ctx context.Context, seen, runs int) (done int, err error) {
	position := 0
	_, err = p.work.received.find(ctx, "the results of a batch", func(m *programhost.ToWorker) bool {
		position++
		if position <= seen {
			return false
		}

		for _, r := range m.Results {
			runs--
			if r.Outcome == "" {
				done++
			}
		}
		return runs <= 0
	})
	return done, err
}
