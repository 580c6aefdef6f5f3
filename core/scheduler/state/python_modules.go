package state

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"unique"

	"github.com/gdask/gdask/sdk/wire"
)

// A Python client describes its program's modules, and a worker checks them before it runs one of the client's tasks. The
// scheduler only keeps each description with the tasks that were submitted under it. It is not journaled, so the
// recovered tasks get the one that their client sends when it returns.

// programModules is one such description. It never changes.
type programModules struct {
	id          string
	description []unique.Handle[string] // a program that assigns a setting in a loop repeats all other parts
}

func newProgramModules(parts [][]byte) *programModules {
	modules := &programModules{}
	hash := sha256.New()
	for _, part := range parts {
		hash.Write(binary.AppendUvarint(nil, uint64(len(part))))
		hash.Write(part)
		modules.description = append(modules.description, unique.Make(string(part)))
	}

	modules.id = hex.EncodeToString(hash.Sum(nil)[:8])
	return modules
}

// DescribeModules sets the description for a client's later tasks. An empty one removes it.
type DescribeModules struct {
	Client      string
	Description [][]byte
}

func (e DescribeModules) apply(m *Machine) {
	c := m.getOrAddClient(e.Client)
	c.modules = nil
	if len(e.Description) == 0 {
		return
	}

	c.modules = newProgramModules(e.Description)
	if c.submitted || m.journal == nil {
		return
	}

	for t := range m.tasks.All() {
		if t.is(flagInherited) && t.modules == nil && t.lane != nil && t.lane.share.client == e.Client {
			t.modules = c.modules
		}
	}
}

// modulesFor returns the description for the tasks of a graph. A nested graph inherits its parent's.
func (c *client) modulesFor(parent *task) *programModules {
	if parent != nil {
		return parent.modules
	}
	return c.modules
}

// ModulesOf returns the description of a task's program and its ID. Both are empty if there is none.
func (m *Machine) ModulesOf(k wire.Key) (id string, description []string) {
	t := m.tasks.Get(k)
	if t == nil || t.modules == nil {
		return "", nil
	}

	for _, part := range t.modules.description {
		description = append(description, part.Value())
	}
	return t.modules.id, description
}
