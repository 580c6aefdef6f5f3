package data

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// published holds the datasets that clients have published. The state machine treats each
// dataset as a separate client that wants its keys, which keeps them in memory.
type published struct {
	marks  *streamMarks
	mu     sync.Mutex
	byName map[wire.Key]dataset
}

type dataset struct {
	data wire.Opaque
	keys []wire.Key // keys of the futures in data
	uid  string     // of the request that published it, which the client repeats if the response is lost
}

func newPublished() *published {
	return &published{marks: newStreamMarks(), byName: map[wire.Key]dataset{}}
}

func (p *published) handlers() request.Handlers {
	return request.Handlers{
		"publish_wait_flush": p.waitFlush,
		"publish_put":        p.put,
		"publish_get":        p.get,
		"publish_list":       p.list,
		"publish_delete":     p.delete,
	}
}

// StreamReached records that a client's stream has reached a marker.
func (p *published) StreamReached(mark string) { p.marks.reach(mark) }

// awaitEarlierMessages waits for the messages that the client sent on its stream before
// this request. Recent clients put the same marker in the stream and the request.
func (p *published) awaitEarlierMessages(c *request.Call) error {
	if !c.Has("uid") {
		return nil
	}
	return p.marks.await(c.Ctx, string(c.Raw("uid")))
}

// waitFlush only waits for earlier messages. Clients older than 2026.6 call it before
// publishing.
func (p *published) waitFlush(c *request.Call) (any, error) { return nil, p.awaitEarlierMessages(c) }

// listOrSingle reads a list, or the single value sent by Dask clients older than 2026.6.
func listOrSingle(c *request.Call, plural, singular string) ([]wire.Opaque, error) {
	if c.Has(plural) {
		return c.Items(plural)
	}
	if c.Has(singular) {
		return []wire.Opaque{c.Opaque(singular)}, nil
	}
	return nil, nil
}

func (p *published) put(c *request.Call) (any, error) {
	if err := p.awaitEarlierMessages(c); err != nil {
		return nil, err
	}

	names, err := listOrSingle(c, "names", "name")
	if err != nil {
		return nil, err
	}

	single := !c.Has("names")
	keys := []wire.Opaque{c.Opaque("keys")}
	data := []wire.Opaque{c.Opaque("data")}
	if !single {
		if keys, err = c.Items("keys"); err != nil {
			return nil, err
		}
		if data, err = c.Items("data"); err != nil {
			return nil, err
		}
	}

	if len(keys) != len(names) || len(data) != len(names) {
		return nil, message.PythonError("ValueError", "publish_put: length mismatch: %d names, %d key lists and %d values",
			len(names), len(keys), len(data))
	}

	for i := range names {
		d, err := newDataset(keys[i], data[i])
		if err != nil {
			return nil, err
		}
		d.uid = string(c.Raw("uid"))

		if err := p.publish(c, wire.Key(names[i].Raw), d, c.Bool("override", false)); err != nil {
			return nil, err
		}
	}

	return nil, nil
}

// newDataset returns a dataset that does not retain the rest of the message.
func newDataset(keys, data wire.Opaque) (d dataset, err error) {
	if d.data, err = message.Extract(message.Encode(data)); err != nil {
		return d, fmt.Errorf("publish_put: data: %w", err)
	}

	list, err := message.Elements(keys)
	if err != nil {
		return d, fmt.Errorf("publish_put: keys: %w", err)
	}

	for _, k := range list {
		d.keys = append(d.keys, wire.Key(k.Raw))
	}
	return d, nil
}

func (p *published) publish(c *request.Call, name wire.Key, d dataset, override bool) (refusal error) {
	err := c.Commit(func(l *loop.Loop) {
		p.mu.Lock()
		defer p.mu.Unlock()

		old, exists := p.byName[name]
		if exists && !override && (d.uid == "" || d.uid != old.uid) {
			refusal = message.PythonError("KeyError", "Dataset %s already exists", name.String())
			return
		}

		p.byName[name] = d
		l.Session().Record(record.Datasets.Put(string(name), record.Dataset{
			Data: record.ValueOf(d.data),
			Keys: d.keys,
			UID:  []byte(d.uid),
		}))

		owner := publishingClient(name)
		l.Apply(state.AddClient{ID: owner})
		l.Apply(state.ClientDesiresKeys{Client: owner, Keys: d.keys})

		dropped := slices.DeleteFunc(slices.Clone(old.keys), func(k wire.Key) bool { return slices.Contains(d.keys, k) })
		if len(dropped) > 0 {
			l.Apply(state.ClientReleasesKeys{Client: owner, Keys: dropped})
		}
	})
	if err != nil {
		return err
	}

	return refusal
}

func publishingClient(name wire.Key) string { return "published-" + name.String() }

func (p *published) delete(c *request.Call) (any, error) {
	if err := p.awaitEarlierMessages(c); err != nil {
		return nil, err
	}

	names, err := listOrSingle(c, "names", "name")
	if err != nil {
		return nil, err
	}

	return nil, c.Commit(func(l *loop.Loop) {
		p.mu.Lock()
		defer p.mu.Unlock()

		for _, n := range names {
			name := wire.Key(n.Raw)
			if _, ok := p.byName[name]; ok {
				delete(p.byName, name)
				l.Session().Record(record.Datasets.Delete(string(name)))
				l.Apply(state.RemoveClient{ID: publishingClient(name)})
			}
		}
	})
}

func (p *published) list(*request.Call) (any, error) { return message.NewResponse(p.Datasets()), nil }

// Datasets returns the sorted names of all datasets.
func (p *published) Datasets() []wire.Key {
	p.mu.Lock()
	defer p.mu.Unlock()

	names := make([]wire.Key, 0, len(p.byName))
	for n := range p.byName {
		names = append(names, n)
	}

	slices.SortFunc(names, func(a, b wire.Key) int { return strings.Compare(a.String(), b.String()) })
	return names
}

func (p *published) get(c *request.Call) (any, error) {
	names, err := listOrSingle(c, "names", "name")
	if err != nil {
		return nil, err
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	out := make([]any, len(names))
	for i, n := range names {
		if d, ok := p.byName[wire.Key(n.Raw)]; ok {
			data := d.data
			out[i] = message.OrderedMap{{"data", &data}, {"keys", d.keys}}
		}
	}

	if !c.Has("names") {
		if len(out) == 0 {
			return nil, message.PythonError("ValueError", "publish_get: no names given")
		}
		return message.NewResponse(out[0]), nil
	}
	return message.NewResponse(out), nil
}

// streamMarks tracks the markers received on client streams. A publishing client puts the
// same marker in its stream and in the request, which arrives on a different connection.
type streamMarks struct {
	mu      sync.Mutex
	arrived map[string]chan struct{} // closed once the marker is received on a stream
	reached []string                 // received markers, oldest first
}

// maxStreamMarks limits the number of markers still waiting for their request, which
// never arrives if the client is gone.
const maxStreamMarks = 10_000

// publishTimeout limits the wait for messages that the client sent on its stream before
// the request.
const publishTimeout = 30 * time.Second

func newStreamMarks() *streamMarks { return &streamMarks{arrived: map[string]chan struct{}{}} }

// channel returns the channel for a marker. The caller must hold the lock.
func (m *streamMarks) channel(mark string) chan struct{} {
	if m.arrived[mark] == nil {
		m.arrived[mark] = make(chan struct{})
	}
	return m.arrived[mark]
}

// reach records that a client's stream has reached a marker.
func (m *streamMarks) reach(mark string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	arrived := m.channel(mark)
	select {
	case <-arrived: // already reached
		return
	default:
		close(arrived)
	}

	m.reached = append(m.reached, mark)
	if len(m.reached) > maxStreamMarks {
		delete(m.arrived, m.reached[0])
		m.reached = m.reached[1:]
	}
}

// await waits until a stream reaches the marker, at which point the scheduler knows the
// dataset's tasks.
func (m *streamMarks) await(ctx context.Context, mark string) error {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()

	m.mu.Lock()
	arrived := m.channel(mark)
	m.mu.Unlock()

	select {
	case <-arrived:
		return nil
	case <-ctx.Done():
		m.mu.Lock()
		delete(m.arrived, mark)
		m.mu.Unlock()
		return fmt.Errorf("the client's earlier messages did not arrive within %v: %w",
			publishTimeout, context.Cause(ctx))
	}
}
