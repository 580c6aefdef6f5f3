package scheduler

import (
	"context"
	"sync"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/wire"
)

// dataServer handles the requests sent to a fake worker.
type dataServer struct {
	t    testing.TB
	s    *Scheduler
	l    *comm.Listener
	mu   sync.Mutex
	data map[wire.Key]wire.Opaque
	busy int // number of "busy" replies to send before returning data

	// serializers listed in the most recent data request
	serializers []string

	// number of benchmark requests received
	benchmarks int

	// inputsDone handles shuffle_inputs_done.
	inputsDone func() any
	wg         sync.WaitGroup
}

// serveData starts a dataServer and registers a worker at its address. Both are closed
// when the test finishes.
func serveData(t testing.TB, s *Scheduler, data map[wire.Key]wire.Opaque) (*dataServer, *peer) {
	t.Helper()
	return serveDataOn(t, s, dial(t, s), data)
}

// serveDataOn is like serveData, for a worker that registers on conn.
func serveDataOn(t testing.TB, s *Scheduler, conn *wire.Conn, data map[wire.Key]wire.Opaque) (*dataServer, *peer) {
	t.Helper()

	l, err := s.options.Transports.Listen(context.Background(), "tcp://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	if data == nil {
		data = map[wire.Key]wire.Opaque{}
	}

	d := &dataServer{t: t, s: s, l: l, data: data}
	d.wg.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}

			d.wg.Go(func() {
				c, err := wire.NewConn(context.Background(), nc, wire.Settings{})
				if err == nil {
					d.serve(c)
					_ = c.Close()
				}
			})
		}
	})

	// Close the scheduler before waiting: its pool holds the other ends of the server's
	// connections.
	t.Cleanup(func() {
		_ = l.Close()
		_ = s.Close(context.Background())
		d.wg.Wait()
	})
	return d, newWorkerWith(t, s, conn, l.ContactAddress(), 1, true)
}

func (d *dataServer) serve(c *wire.Conn) {
	for {
		in, err := c.Recv()
		if err != nil {
			return
		}
		if len(in.Msgs) == 0 {
			continue // the "OK" that acknowledges data
		}

		if err := c.SendValue(d.response(in.Msgs[0])); err != nil {
			return
		}
	}
}

func (d *dataServer) response(m wire.Msg) any {
	d.mu.Lock()
	defer d.mu.Unlock()

	switch m := m.(type) {
	case *wire.GetData:
		if d.busy > 0 {
			d.busy--
			return &wire.GetDataReply{Status: "busy"}
		}

		d.serializers = m.Serializers
		r := &wire.GetDataReply{Status: "OK"}
		for _, k := range m.Keys {
			if v, ok := d.data[k]; ok {
				r.Data = append(r.Data, wire.DataItem{Key: k, Value: v})
			}
		}
		return r

	case *wire.UpdateData:
		r := &wire.UpdateDataReply{Status: "OK"}
		for _, item := range m.Data {
			d.data[item.Key] = item.Value
			r.Nbytes = append(r.Nbytes, wire.KeySize{Key: item.Key, Nbytes: 8})
		}
		return r
	}

	switch m.Op() {
	case "shuffle_inputs_done":
		return d.inputsDone()
	case "gather":
		return message.NewResponse(message.OrderedMap{{"status", "OK"}})
	case "get_logs":
		return message.NewResponse([]any{[]string{"INFO", "started"}})
	case "call_stack":
		return message.NewResponse(message.KeyMap{{wire.StrKey("x"), []string{"goroutine 7 [running]:\nmain.<work>()"}}})
	case "dump_state":
		return message.NewResponse(message.OrderedMap{{"tasks", message.OrderedMap{}}, {"log", []any{}},
			{"config", message.OrderedMap{{"tls-token", "hush"}, {"plain", 5}}}})
	case "versions":
		return message.NewResponse(message.OrderedMap{{"packages", message.OrderedMap{{"python", "3.12"}}}})
	case "echo":
		return m.(*wire.UnknownMsg).Map
	case "profile":
		return profileResponse(d.t, m)
	case "benchmark_disk", "benchmark_memory", "benchmark_network":
		d.benchmarks++
		return message.NewResponse(message.OrderedMap{{"1 kiB", 100.0 * float64(d.benchmarks)}, {"1 MiB", 500.0}})
	}

	return message.Failure(message.PythonError("ValueError", "no operation %s on this worker", m.Op()))
}

// framed returns a value with an out-of-band frame, which is how Python sends serialized values.
func framed(payload string) wire.Opaque {
	head := msgp.AppendMapHeader(nil, 2)
	head = msgp.AppendString(msgp.AppendString(head, "serializer"), "pickle")
	head = msgp.AppendInt(msgp.AppendString(head, "num-sub-frames"), 1)
	raw := msgp.AppendMapHeader(nil, 1)
	raw = msgp.AppendInt(msgp.AppendString(raw, "__Serialized__"), 0)
	return wire.Opaque{Raw: raw, Frames: [][]byte{head, []byte(payload)}}
}

// compute runs key on worker w for client c.
func compute(w, c *peer, key string) {
	w.t.Helper()
	c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop(key)}, Keys: keysOf(key)})
	w.send(finish(next[*wire.ComputeTask](w)))
	next[*wire.KeyInMemory](c)
}
