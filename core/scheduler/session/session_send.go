package session

import (
	"fmt"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// Flush sends the messages that were produced since the last flush.
func (s *Session) Flush() {
	out := s.machine.Drain()

	for _, m := range out.WorkerMessages {
		s.sendToAddress(m.Address, m.Msg)
	}
	for _, m := range out.ClientMessages {
		s.SendToClient(m.Client, m.Msg)
	}

	if out.StandbyChanged {
		s.updateStandby()
	}
	for _, u := range out.UnsupportedTasks {
		s.warnUnsupported(u)
	}
	for _, wait := range out.EnvironmentWaits {
		s.warnWaiting(wait)
	}
	for _, warning := range out.ClientWarnings {
		if c := s.Client(warning.Client); c != nil {
			s.WarnOnce(c, warning.Text, warning.Text)
		}
	}
	for _, rerun := range out.Reruns {
		s.warnOfRerun(rerun)
	}
	for _, address := range out.SwitchingWorkers {
		s.warnRunStateLost(address)
	}
	for _, change := range out.StatusChanges {
		if w := s.workers[change.Address]; w != nil {
			s.statusChanged(w, change.Status)
		}
	}
	if out.Recovery != nil {
		// Reporting it applies another event, so that is left to FinishTurn.
		s.journal.finishedRecovery = out.Recovery
	}
	s.rejected = append(s.rejected, out.RejectedWorkers...)

	s.driver.Flush(out)
}

// sendToAddress queues a message for the worker that is registered at an address, if there is one.
func (s *Session) sendToAddress(address string, m wire.Msg) {
	w := s.lastWorker

	// If the cached worker was removed and another registered at its address, the message is for the new one.
	if w == nil || w.Address != address || w.Removed() {
		w = s.workers[address]
		s.lastWorker = w
	}

	if w != nil {
		w.conn.Send(m)
	}
}

// SendToWorker queues a message for a worker, unless it has been removed.
func (s *Session) SendToWorker(w *Worker, m wire.Msg) {
	if !w.Removed() {
		w.conn.Send(m)
	}
}

// SendToClient queues a message for a client. A disconnected client misses it, and asks for the
// state of its futures when it returns.
func (s *Session) SendToClient(id string, m wire.Msg) {
	c := s.lastClient
	if c == nil || c.ID != id || c.removed {
		c = s.clients[id]
		s.lastClient = c
	}

	switch {
	case c != nil && c.conn != nil:
		c.conn.Send(m)
	case c == nil && s.batches.machine != nil && batch.IsClient(id):
		// A batch owns its tasks as a client without a connection. runBatches delivers its messages.
		s.batches.messages = append(s.batches.messages, m)
	}
}

// BroadcastToClients sends a message to every gdask client and returns their IDs.
func (s *Session) BroadcastToClients(newMessage func() wire.Msg) (ids []string) {
	for _, c := range s.selectClients(func(c *Client) bool { return c.GDask }) {
		s.SendToClient(c.ID, newMessage())
		ids = append(ids, c.ID)
	}
	return ids
}

// WarnOnce sends a client a warning, unless it has received one on the same subject. It
// reports whether it did. Dask clients show the text as a Python warning.
func (s *Session) WarnOnce(c *Client, subject, text string) bool {
	if c.WasWarned(subject) {
		return false
	}

	if c.warned == nil {
		c.warned = map[string]bool{}
	}
	c.warned[subject] = true

	s.driver.Notify(ClientWarning{Client: c, Text: text})
	return true
}

// warnOfRerun tells a client that its new tasks wait for those that it has abandoned. Python has its own filters for
// repeated warnings, and a notebook needs this one again for each cell that is run again.
func (s *Session) warnOfRerun(r state.Rerun) {
	c := s.Client(r.Client)
	if c == nil {
		return
	}

	problem := fmt.Sprintf("new tasks wait for the abandoned %s tasks, since both could write the same files", r.Function)
	text := fmt.Sprintf("%s; those are interrupted after a minute, or now with `gdask interrupt --cancelled %s`", problem, r.Function)
	if c.Python.Version == "" {
		s.WarnOnce(c, text, text)
	} else {
		s.driver.Notify(RerunWarning{Client: c, Text: text, Problem: problem, Running: r.Running})
	}
}

// WasWarned reports whether the client has received a warning on the subject.
func (c *Client) WasWarned(subject string) bool { return c.warned[subject] }
