package bench

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

const (
	bigBlock   = 100_000_000
	smallBlock = 10_000
	transfers  = 1000

	// transferWorkers is the number of workers in the transfer workload. A broadcast
	// reaches all of them.
	transferWorkers = 4
)

// move creates n values on one worker and returns how long it takes to consume them on another.
func (r *benchmark) move(
	produce *gdask.Function[[]byte], consume *gdask.Function[int], size, n int,
) (time.Duration, error) {
	ws := r.cluster.Workers()
	if len(ws) < 2 {
		return 0, fmt.Errorf("cluster has %d workers, need 2", len(ws))
	}

	produced := produce.With(gdask.Options{Workers: []string{ws[0].Address}}).Map(r.client, size, r.newArguments(n))
	defer gdask.Release(produced...)

	if err := gdask.Wait(r.ctx, produced...); err != nil {
		return 0, err
	}
	return r.use(produced, consume, size, ws[1].Address)
}

// use returns how long it takes to consume values on a worker that does not hold them.
func (r *benchmark) use(
	produced []*gdask.Future[[]byte], consume *gdask.Function[int], size int, worker string,
) (time.Duration, error) {
	numbers := r.newArguments(len(produced))
	start := time.Now()
	consumed := consume.With(gdask.Options{Workers: []string{worker}}).Map(r.client, produced, numbers)
	defer gdask.Release(consumed...)

	if err := gdask.Wait(r.ctx, consumed...); err != nil {
		return 0, err
	}

	took := time.Since(start)
	got, err := consumed[len(consumed)-1].Result(r.ctx)
	if err == nil && got != size {
		err = fmt.Errorf("received %d of %d bytes", got, size)
	}
	return took, err
}

// transfer moves large values between workers, and between workers and the client. It
// compares the results with a plain TCP connection, a memory copy and a peer. Each repeat
// runs all measurements in turn, so that a temporary slowdown of the machine does not
// skew the comparison. Finally it moves many small values.
//
// The "large" and "gather large" values are on the heap of the worker that created them.
// The "shared" and "gather" values came from the client, so they are already in shared
// memory. "made and used" includes the time to create the value, because some systems
// copy a value to shared memory on creation and others on first use.
func (r *benchmark) transfer() error {
	all := []measurement{
		{metric: rawTCP, measure: func() (float64, error) { return r.measureLoopback(networkValues * bigBlock) }},
		{metric: "memory copy", measure: r.measureCopy()},
		{metric: "large", measure: func() (float64, error) {
			d, err := r.move(produce, consume, bigBlock, 1)
			return rate(bigBlock, d), err
		}},
		{metric: "made and used", measure: r.produceAndConsume},
		{metric: "shared", measure: r.measureShared},
		{metric: "scatter", measure: func() (float64, error) { return r.measureScatter(gdask.ScatterOptions{}) }},
		{metric: "broadcast", measure: func() (float64, error) {
			v, err := r.measureScatter(gdask.ScatterOptions{Broadcast: true})
			return v * transferWorkers, err
		}},
		{metric: "gather", measure: func() (float64, error) {
			fs, err := r.scatter(gdask.ScatterOptions{})
			if err != nil {
				return 0, err
			}
			return r.measureGather(fs)
		}},
		{metric: "gather large", measure: func() (float64, error) {
			return r.measureGather([]*gdask.Future[[]byte]{produce.Submit(r.client, bigBlock, r.newArguments(1)[0])})
		}},
	}

	network, closeNetwork, err := r.networkMeasurements()
	if err != nil {
		return err
	}
	defer closeNetwork()

	if err := r.compareTransfers(append(all, network...)); err != nil {
		return err
	}

	return r.repeat(r.Repeats, []samples{{metric: "small", unit: "transfers/s", n: transfers}}, func() ([]float64, error) {
		d, err := r.move(produceSmall, consumeSmall, smallBlock, transfers)
		return []float64{rate(transfers, d)}, err
	})
}

// produceAndConsume creates a value on one worker and consumes it on another.
func (r *benchmark) produceAndConsume() (float64, error) {
	start := time.Now()
	_, err := r.move(produce, consume, bigBlock, 1)
	return rate(bigBlock, time.Since(start)), err
}

// measureCopy returns a function that times a memory copy. Both buffers are touched in
// advance, because fresh memory is slower.
func (r *benchmark) measureCopy() func() (float64, error) {
	from, to := block(bigBlock, 0), block(bigBlock, 1)
	return func() (float64, error) {
		start := time.Now()
		copy(to, from)
		return rate(bigBlock, time.Since(start)), nil
	}
}

// measureShared consumes a value that another worker received from the client, and that
// is therefore not on that worker's heap.
func (r *benchmark) measureShared() (float64, error) {
	ws := r.cluster.Workers()
	fs, err := r.scatter(gdask.ScatterOptions{Workers: []string{ws[0].Address}})
	if err != nil {
		return 0, err
	}
	defer gdask.Release(fs...)

	d, err := r.use(fs, consume, bigBlock, ws[1].Address)
	return rate(bigBlock, d), err
}

// scatter sends a new value from the client to the cluster.
func (r *benchmark) scatter(o gdask.ScatterOptions) ([]*gdask.Future[[]byte], error) {
	o.NoHash = true
	return gdask.Scatter(r.ctx, r.client, [][]byte{r.data}, o)
}

func (r *benchmark) measureScatter(o gdask.ScatterOptions) (float64, error) {
	start := time.Now()
	fs, err := r.scatter(o)
	took := time.Since(start)
	gdask.Release(fs...)
	return rate(bigBlock, took), err
}

// measureGather fetches a value from the cluster and releases it.
func (r *benchmark) measureGather(fs []*gdask.Future[[]byte]) (float64, error) {
	defer gdask.Release(fs...)

	if err := gdask.Wait(r.ctx, fs...); err != nil {
		return 0, err
	}

	start := time.Now()
	values, err := gdask.Gather(r.ctx, fs)
	took := time.Since(start)

	if err == nil && (len(values) != 1 || len(values[0]) != bigBlock) {
		err = fmt.Errorf("gathered value has an unexpected size")
	}
	return rate(bigBlock, took), err
}
