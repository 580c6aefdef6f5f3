package state

import (
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// handleStealRequest gives up a task if it has not started, and replies with its state.
func (m *Machine) handleStealRequest(e *wire.StealRequest) {
	if strings.HasPrefix(e.StimulusID, wire.EarlierRunProbe) {
		m.reportRunsOf(e.Key) // ahead of the response, which says nothing about a run that has timed out
	}

	response := &wire.StealResponse{Key: e.Key, StimulusID: e.StimulusID}
	if t := m.tasks.Get(e.Key); t != nil {
		response.State = t.State.String()
		if t.queued() {
			m.release(t)
		} else if t.awaitsAbandonedRun() {
			response.State = Waiting.String()
			m.cancel(t)
		}
	}
	m.out.Send = append(m.out.Send, response)
}
