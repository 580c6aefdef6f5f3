package scheduler

import "context"

// Usage says who depends on a scheduler's workers.
type Usage struct {
	Clients []string // IDs
	Tasks   int
}

// Usage returns the current usage, and a channel that is closed when a client or worker next joins or leaves.
func (s *Scheduler) Usage(ctx context.Context) (u Usage, changed <-chan struct{}, err error) {
	err = s.loop.Read(ctx, func() {
		changed = s.loop.PeersChanged()

		counts := s.loop.Machine().Counts()
		u.Tasks = counts.Total()
		for c := range s.loop.Session().Clients() {
			u.Clients = append(u.Clients, c.ID)
		}
	})
	return u, changed, err
}
