package operators

import (
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/wire"
)

// bandwidths holds the workers' measurements in bytes per second, by data size.
type bandwidths struct {
	sizes    []string // such as "1 MiB"; ordered as in the first response
	measured map[string][]float64
}

var hardwareHandlers = request.Handlers{"benchmark_hardware": benchmarkHardware}

// benchmarkHardware has all workers measure their disk and memory bandwidth, and the
// network bandwidth between pairs of workers. It responds with the mean for each size and
// takes about 30 seconds.
func benchmarkHardware(c *request.Call) (any, error) {
	defer c.CancelOnDisconnect()()

	targets, err := c.AwaitTargets(nil, false)
	if err != nil {
		return nil, err
	}

	python, err := c.StartPython(targets)
	if err != nil {
		return nil, err
	}
	if len(python) > 0 { // otherwise the responses explain the problem
		targets = python
	}

	out := message.OrderedMap{}
	for _, part := range []string{"disk", "memory", "network"} { // sequentially, or they would interfere
		var b bandwidths
		if part == "network" {
			b, err = benchmarkNetwork(c, targets)
		} else {
			b, err = benchmarkWorkers(c, "benchmark_"+part, targets)
		}

		if err != nil {
			return nil, err
		}
		out = append(out, message.Entry{part, b.means()})
	}

	return message.NewResponse(out), nil
}

func benchmarkWorkers(c *request.Call, op string, targets []request.Target) (b bandwidths, err error) {
	responses, errs := c.CallAll(c.Ctx, targets, op)
	return b, b.addAll(op, targets, responses, errs)
}

// benchmarkNetwork has pairs of workers exchange data. The pairs are random because
// workers on the same machine usually join consecutively, and pairing those would bypass
// the network.
func benchmarkNetwork(c *request.Call, targets []request.Target) (b bandwidths, err error) {
	const op = "benchmark_network"
	rand.Shuffle(len(targets), func(i, j int) {
		targets[i], targets[j] = targets[j], targets[i]
	})

	pairs := len(targets) / 2
	responses := make([]wire.Opaque, pairs)
	errs := make([]error, pairs)
	var wg sync.WaitGroup
	for i := range pairs {
		wg.Go(func() {
			one, oneErr := c.CallAll(c.Ctx, targets[i:i+1], op, "address", targets[pairs+i].Address)
			responses[i] = one[0]
			errs[i] = oneErr[0]
		})
	}

	wg.Wait()
	return b, b.addAll(op, targets, responses, errs)
}

func (b *bandwidths) addAll(op string, targets []request.Target, responses []wire.Opaque, errs []error) error {
	for i := range responses {
		err := errs[i]
		if err == nil {
			err = b.add(message.Encode(responses[i]))
		}
		if err != nil {
			return fmt.Errorf("%s on worker %s: %w", op, targets[i].Address, err)
		}
	}
	return nil
}

// add adds a worker's response, which maps sizes to bandwidths.
func (b *bandwidths) add(o wire.Opaque) error {
	if b.measured == nil {
		b.measured = map[string][]float64{}
	}

	n, rest, err := msgp.ReadMapHeaderBytes(o.Raw)
	for ; n > 0 && err == nil; n-- {
		var size []byte
		var bandwidth float64
		if size, rest, err = msgp.ReadMapKeyZC(rest); err != nil {
			break
		}
		bandwidth, rest, err = msgp.ReadFloat64Bytes(rest)

		if b.measured[string(size)] == nil {
			b.sizes = append(b.sizes, string(size))
		}
		b.measured[string(size)] = append(b.measured[string(size)], bandwidth)
	}

	return err
}

func (b *bandwidths) means() message.OrderedMap {
	out := message.OrderedMap{}
	for _, size := range b.sizes {
		sum := 0.0
		for _, x := range b.measured[size] {
			sum += x
		}
		out = append(out, message.Entry{size, sum / float64(len(b.measured[size]))})
	}
	return out
}
