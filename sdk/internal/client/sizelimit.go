package client

import (
	"fmt"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// newStream returns a stream to the scheduler over conn.
func (c *Client) newStream(conn *wire.Conn) *wire.Stream {
	s := wire.NewStream(conn)
	s.OnTooLarge(c.tooLarge)
	return s
}

// tooLarge handles a message that exceeds the scheduler's size limit. For a graph, it
// fails the graph's tasks.
func (c *Client) tooLarge(m wire.Msg, err error) {
	c.mu.Lock()
	c.link.outbox.remove(m)
	c.link.confirmed.Notify()
	c.mu.Unlock()

	g, ok := m.(*wire.UpdateGraph)
	if !ok {
		c.settings.Logger.Error("dropped message that is too large for the scheduler", "op", m.Op(), "error", err)
		return
	}

	err = fmt.Errorf("client: cannot submit %s: %w", describeLargest(g.Tasks), err)
	if len(g.Keys) > 0 {
		err = c.refused.add(g.Keys[0].Prefix(), err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	for _, k := range g.Keys {
		if s := c.keys.table.Get(k); s != nil && !s.status.done() {
			s.neverSent = true
			c.complete(s, Erred, err)
		}
	}
}

// describeLargest describes a graph's largest task and that task's largest argument.
func describeLargest(tasks []wire.TaskDef) string {
	if len(tasks) == 0 {
		return "an empty graph"
	}

	largest := &tasks[0]
	bytes := int64(0)
	for i := range tasks {
		if n := tasks[i].RunSpec.Nbytes(); n > bytes {
			largest = &tasks[i]
			bytes = n
		}
	}

	text := fmt.Sprintf("task %s of size %s", largest.Key, units.FormatBytes(bytes))
	if len(tasks) > 1 {
		text = fmt.Sprintf("a graph of %d tasks, the largest being %s", len(tasks), text)
	}

	if call, err := task.DecodeCall(largest.RunSpec); err == nil {
		if i, kind, n := call.LargestArgument(); i >= 0 {
			text += fmt.Sprintf(" (%s in argument %d of %s%s)", units.FormatBytes(n), i+1, call.Name, kind)
		}
	}
	return text
}
