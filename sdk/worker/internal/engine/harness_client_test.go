package engine

import (
	"context"
	"fmt"
	"reflect"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

// decodeAny decodes a response into maps, slices and scalars.
func decodeAny(t *testing.T, o wire.Opaque) any {
	t.Helper()
	v, _, err := msgp.ReadIntfBytes(o.Raw)
	if err != nil {
		t.Fatalf("%v in %q", err, o.Raw)
	}
	return v
}

// getResult fetches a value from w the way a peer would.
func getResult[T any](t *testing.T, w *Worker, key string) T {
	t.Helper()

	r := getData(t, w, key)
	if r.Status != "OK" || len(r.Data) != 1 {
		t.Fatalf("get_data of %s: %+v", key, r)
	}

	v, err := task.DecodeValue(r.Data[0].Value, reflect.TypeFor[T]())
	if err != nil {
		t.Fatal(err)
	}
	return v.(T)
}

func getData(t *testing.T, w *Worker, keys ...string) *wire.GetDataReply {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), fakescheduler.Timeout)
	defer cancel()

	m := &wire.GetData{Who: "test"}
	for _, k := range keys {
		m.Keys = append(m.Keys, wire.StrKey(k))
	}

	pool := wire.NewPool(w.settings.Transports.Dial, wire.Settings{}, 0)
	defer pool.Close()

	r, err := pool.GetData(ctx, w.Address(), m)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func mustRequest(t *testing.T, w *Worker, op string, fields map[string]any) wire.Opaque {
	t.Helper()
	o, err := request(t, w, op, fields)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// request sends a request that has no dedicated message type.
func request(t *testing.T, w *Worker, op string, fields map[string]any) (wire.Opaque, error) {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), fakescheduler.Timeout)
	defer cancel()

	m, err := wire.OpaqueOf(fields)
	if err != nil {
		t.Fatal(err)
	}

	pool := wire.NewPool(w.settings.Transports.Dial, wire.Settings{}, 0)
	defer pool.Close()
	return pool.CallRaw(ctx, w.Address(), &wire.UnknownMsg{Name: op, Map: m})
}

func field(t *testing.T, o wire.Opaque, name string) any {
	t.Helper()

	f, ok := o.Field(name)
	if !ok {
		t.Fatalf("no field %s in %q", name, o.Raw)
	}

	v, err := task.DecodeValue(f, nil)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func dialWorker(t *testing.T, w *Worker) *wire.Conn {
	t.Helper()

	nc, err := w.settings.Transports.Dial(t.Context(), w.Address())
	if err != nil {
		t.Fatal(err)
	}

	c, err := wire.NewConn(t.Context(), nc, wire.Settings{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// runCall asks the worker to call a function outside of a task.
func runCall(t *testing.T, w *Worker, c *task.Call) (wire.Opaque, error) {
	t.Helper()

	o, err := c.Encode()
	if err != nil {
		t.Fatal(err)
	}

	o, err = request(t, w, "run", map[string]any{"gdask_call": o})
	if status := field(t, o, "status"); err == nil && status != "OK" {
		return o, fmt.Errorf("%v: %v", status, field(t, o, "exception_text"))
	}
	return o, err
}

// scatter stores a value on w the way a client would.
func scatter(t *testing.T, w *Worker, key string, value string) {
	t.Helper()
	w.updateData(&wire.UpdateData{Data: wire.DataMap{{Key: wire.StrKey(key), Value: wire.StringOpaque(value)}}}, true)
}
