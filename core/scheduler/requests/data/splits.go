package data

import (
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/wire"
)

// checkSplit compares the checksum of a part of a Python shuffle with the one from the task's earlier run. The new one takes its
// place, unless results of both would be combined. It is metadata, so that it is journaled and goes with its task.
func (m *metadata) checkSplit(c *request.Call) (any, error) {
	key, _, err := wire.ParseKey(c.Opaque("key").Raw)
	if err != nil {
		return nil, err
	}

	path := []wire.Key{key, wire.StrKey(runRecords)}
	value := message.Clone(c.Opaque("checksum"))
	mixesRuns := false
	err = c.Commit(func(l *loop.Loop) {
		if _, isKnown := l.Machine().State(key); !isKnown {
			return
		}

		earlier := m.checksumOf(path)
		mixesRuns = earlier != "" && earlier != value.Text() && l.Machine().WouldMixRuns(key)
		if earlier != value.Text() && !mixesRuns {
			assignment := record.Assignment{Path: path, Value: record.ValueOf(value)}
			m.unrecord(assignment.Key(), m.assign(path, value))
			l.Session().Record(record.Metadata.Put(assignment.Key(), assignment))
		}
	})
	return message.NewResponse(message.OrderedMap{{"mixes_runs", mixesRuns}}), err
}

func (m *metadata) checksumOf(path []wire.Key) string {
	m.mu.Lock()
	defer m.mu.Unlock()

	node := m.root
	for _, k := range path {
		node = node.children[k]
		if node == nil {
			return ""
		}
	}
	return node.value.Text()
}
