package session

// ExpectDisconnects records that all peers are being told of a shutdown, so that none counts as lost.
func (s *Session) ExpectDisconnects() {
	for _, w := range s.workers {
		w.ExpectedExit = true
	}
	for _, c := range s.clients {
		c.closeSent = true
	}
}

// CancelBatches cancels the batches of a scheduler that is shutting down permanently.
func (s *Session) CancelBatches() {
	s.batches.refused = true
	if s.batches.machine != nil {
		s.batches.machine.CancelAll(s.wall, "the cluster was shut down")
		s.saveBatches()
	}
}

// Suspend replaces FinishTurn in the last turn before a restart. The following Commit leaves
// the journal complete.
func (s *Session) Suspend() {
	s.batches.refused = true
	s.journal.historyDue = s.now

	s.runBatches()
	s.Flush()
}
