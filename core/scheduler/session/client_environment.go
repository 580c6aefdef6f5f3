package session

import (
	"fmt"
	"slices"
	"strings"
)

// MoveClient changes the environment of a client's later tasks and requests.
func (s *Session) MoveClient(c *Client, environment string) {
	c.Python.Environment = environment
	c.pythonProgram = c.Python.String()

	s.Apply(c.addEvent())
	s.recordClient(c)
}

// RecordRun notes that a client is calling a function on workers, which may leave state in their Python processes.
// It warns the client of the names in missed. Dask's client does not identify its requests, so an empty ID stands for each one on the host.
func (s *Session) RecordRun(id, host string, addresses, missed []string) {
	mayBeCaller := func(c *Client) bool {
		isDask := c.Program == "" && c.pythonProgram != "" && c.IsProgram()
		return c.ID == id || (id == "" && isDask && c.host == host)
	}

	for _, c := range s.selectClients(mayBeCaller) {
		all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.prepared, addresses))))
		if len(all) > len(c.prepared) {
			c.prepared = slices.DeleteFunc(all, func(address string) bool { return s.workers[address] == nil })
			s.recordClient(c)
		}

		if len(missed) > 0 {
			text := fmt.Sprintf("Client.run skips workers that cannot switch to this program's Python environment now: %s. They may "+
				"run its tasks later, without what the function sets up. To set up every worker, use Client.register_plugin instead.",
				strings.Join(missed, ", "))
			s.driver.Notify(ClientWarning{Client: c, Text: text})
		}
	}
}

// warnRunStateLost tells the clients that have prepared a worker that a switch is replacing it. Each is told once,
// until it calls a function again. One that is disconnected is told when it resumes.
func (s *Session) warnRunStateLost(address string) {
	for _, c := range s.selectClients(func(c *Client) bool { return c.conn != nil && slices.Contains(c.prepared, address) }) {
		c.prepared = nil
		s.recordClient(c)

		text := fmt.Sprintf("Worker %s is being replaced to serve another Python environment or to stop a task. Whatever "+
			"Client.run has set up there is lost. To have it restored on every worker, use Client.register_plugin instead.", address)
		s.driver.Notify(ClientWarning{Client: c, Text: text})
	}
}
