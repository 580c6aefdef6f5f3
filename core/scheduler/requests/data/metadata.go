package data

import (
	"slices"
	"strings"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/wire"
)

// metadata is a tree of values that clients and cluster managers access by key path.
type metadata struct {
	mu   sync.Mutex
	root *metadataNode
	loop *loop.Loop
}

// metadataNode is either a map or a value.
type metadataNode struct {
	children map[wire.Key]*metadataNode // nil for a value
	value    wire.Opaque
	recorded bool // the journal has an assignment to this node's path
}

// runRecords is the entry under a task's key in which the runs of a shuffle's task compare their results.
const runRecords = "gdask_splits"

// maxMetadataDepth is the maximum length of a path.
const maxMetadataDepth = 64

func (m *metadata) handlers() request.Handlers {
	return request.Handlers{
		"set_metadata": request.WithKeys(m.setMetadata),
		"get_metadata": request.WithKeys(m.getMetadata),
		"check_split":  m.checkSplit,
	}
}

func newMetadata(l *loop.Loop) *metadata {
	return &metadata{loop: l, root: &metadataNode{children: map[wire.Key]*metadataNode{}}}
}

// set stores value at path, creating intermediate maps as needed. It returns the new
// node and the one it replaced, if any.
func (m *metadata) set(path []wire.Key, value wire.Opaque) (node, old *metadataNode) {
	m.mu.Lock()
	defer m.mu.Unlock()

	n := m.root
	for _, k := range path[:len(path)-1] {
		next := n.children[k]
		if next == nil || next.children == nil {
			next = &metadataNode{children: map[wire.Key]*metadataNode{}, recorded: next != nil && next.recorded}
			n.children[k] = next
		}
		n = next
	}

	last := path[len(path)-1]
	node = newMetadataNode(value, 0)
	old = n.children[last]
	n.children[last] = node
	return node, old
}

// assign is like set, for a value from a client. It must be called on the loop.
func (m *metadata) assign(path []wire.Key, value wire.Opaque) (replaced *metadataNode) {
	node, replaced := m.set(path, value)
	m.mu.Lock()
	node.recorded = true
	m.mu.Unlock()

	m.loop.Machine().ReportForgotten(path[0])
	return replaced
}

// unrecord removes the assignments to n and its descendants from the journal. n must no
// longer be in the tree.
func (m *metadata) unrecord(key string, n *metadataNode) {
	if n == nil {
		return
	}

	if n.recorded {
		m.loop.Session().Record(record.Metadata.Delete(key))
	}

	for k, child := range n.children {
		m.unrecord(key+string(k), child)
	}
}

// newMetadataNode converts maps to nodes so that paths can descend into them.
func newMetadataNode(o wire.Opaque, depth int) *metadataNode {
	leaf := &metadataNode{value: o}
	if depth > maxMetadataDepth || len(o.Raw) == 0 || msgp.NextType(o.Raw) != msgp.MapType {
		return leaf
	}

	n, b, err := msgp.ReadMapHeaderBytes(o.Raw)
	if err != nil {
		return leaf
	}

	node := &metadataNode{children: make(map[wire.Key]*metadataNode, min(int(n), len(b)))}
	for range n {
		var k, v []byte
		if k, b, err = message.NextValue(b); err != nil {
			return leaf
		}
		if v, b, err = message.NextValue(b); err != nil {
			return leaf
		}
		if strings.HasPrefix(message.Text(wire.Opaque{Raw: k}), "__") { // a frame placeholder is a value, not a map
			return leaf
		}
		node.children[wire.Key(k)] = newMetadataNode(wire.Opaque{Raw: v, Frames: o.Frames}, depth+1)
	}

	return node
}

// get returns the value at path and reports whether it exists. As in Dask, descending
// into a value that is not a map is a TypeError, even if the caller supplied a default.
func (m *metadata) get(path []wire.Key) (any, bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	n := m.root
	for i, k := range path {
		if n.children == nil {
			return nil, false, message.PythonError("TypeError", "get_metadata: %s is not a dictionary, so it has no key %s",
				joinKeys(path[:i]), k)
		}

		n = n.children[k]
		if n == nil {
			return nil, false, nil
		}
	}

	return n.tree(), true, nil
}

func joinKeys(path []wire.Key) string {
	names := make([]string, len(path))
	for i, k := range path {
		names[i] = k.Short()
	}
	return strings.Join(names, "/")
}

func (n *metadataNode) tree() any {
	if n.children == nil {
		o := n.value
		return &o
	}

	keys := make([]wire.Key, 0, len(n.children))
	for k := range n.children {
		keys = append(keys, k)
	}
	slices.Sort(keys)

	out := make(message.KeyMap, len(keys))
	for i, k := range keys {
		out[i] = message.KeyEntry{k, n.children[k].tree()}
	}
	return out
}

func (m *metadata) setMetadata(c *request.Call, path []wire.Key) (any, error) {
	if len(path) == 0 || len(path) > maxMetadataDepth {
		return nil, message.PythonError("ValueError", "set_metadata: invalid path of %d keys: must have between 1 and %d",
			len(path), maxMetadataDepth)
	}

	value := message.Clone(c.Opaque("value"))
	assignment := record.Assignment{Path: path, Value: record.ValueOf(value)}
	return nil, c.Commit(func(l *loop.Loop) {
		// If a task is cancelled and forgotten just before its run's record arrives, nothing would delete that.
		if len(path) > 1 && path[1] == wire.StrKey(runRecords) {
			if _, isKnown := l.Machine().State(path[0]); !isKnown {
				return
			}
		}

		m.unrecord(assignment.Key(), m.assign(path, value))
		l.Session().Record(record.Metadata.Put(assignment.Key(), assignment))
	})
}

// TaskForgotten removes the metadata stored under a task's key, as Dask does.
func (m *metadata) TaskForgotten(k wire.Key) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unrecord(string(k), m.root.children[k])
	delete(m.root.children, k)
}

// clusterInfoKey is the key under which Dask cluster managers describe themselves.
const clusterInfoKey = "cluster-manager-info"

// describeCluster refreshes the metadata that describes this scheduler's cluster. Entries
// added by others are preserved.
func (m *metadata) describeCluster(cluster options.Pools) error {
	pools := []any{}
	for _, p := range cluster.Pools() {
		pools = append(pools, map[string]any{
			"name":         p.Name,
			"manager":      p.Manager,
			"worker_class": p.WorkerClass,
			"threads":      p.Threads,
			"memory_limit": p.MemoryLimit,
			"target":       p.Target,
			"workers":      len(p.Workers),
		})
	}

	for name, value := range map[string]any{"name": cluster.Name(), "type": "gdask", "pools": pools} {
		b, err := wire.AppendValue(nil, value)
		if err != nil {
			return err
		}
		m.set([]wire.Key{wire.StrKey(clusterInfoKey), wire.StrKey(name)}, wire.Opaque{Raw: b})
	}
	return nil
}

func (m *metadata) getMetadata(c *request.Call, path []wire.Key) (any, error) {
	if cluster := c.Pools(); cluster != nil && (len(path) == 0 || path[0] == wire.StrKey(clusterInfoKey)) {
		if err := m.describeCluster(cluster); err != nil {
			return nil, err
		}
	}

	if v, ok, err := m.get(path); err != nil || ok {
		return message.NewResponse(v), err
	}

	fallback, hasDefault := c.Lookup("default")
	if hasDefault && !isNoDefault(fallback) {
		return message.NewResponse(&fallback), nil
	}
	return nil, message.PythonError("KeyError", "no metadata at %s", joinKeys(path))
}

// isNoDefault reports whether o is Python's no_default sentinel.
func isNoDefault(o wire.Opaque) bool {
	if len(o.Raw) == 0 || msgp.NextType(o.Raw) != msgp.MapType {
		return false
	}
	fields, err := message.SplitMap(o)
	return err == nil && fields["__Enum__"].Raw != nil && message.Text(fields["name"]) == "no_default"
}
