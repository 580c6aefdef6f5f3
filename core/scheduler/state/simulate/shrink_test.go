package simulate

// Shrink searches for smaller settings that still fail with the same seed. It returns the
// failure for the smallest settings found, including its history.
func Shrink(f *Failure) *Failure {
	best := f.Settings
	for range 40 {
		smaller, found := smallerFailing(best)
		if !found {
			break
		}
		best = smaller
	}

	best.HistoryLines = 20_000
	best.MaxEvents = 0
	if again := Run(best).Failure; again != nil {
		return again
	}
	return f
}

// smallerFailing tries each way of reducing the settings, largest reductions first.
func smallerFailing(s Settings) (Settings, bool) {
	for _, smaller := range []func(*Settings){
		func(s *Settings) { s.Graphs /= 2 },
		func(s *Settings) { s.Tasks /= 2 },
		func(s *Settings) { s.Workers /= 2 },
		func(s *Settings) { s.Faults /= 2 },
		func(s *Settings) { s.Span /= 2 },
		func(s *Settings) { s.Clients-- },
		func(s *Settings) { s.Graphs-- },
		func(s *Settings) { s.Workers-- },
		func(s *Settings) { s.Faults-- },
		func(s *Settings) { s.CheckEvery = 1 },
	} {
		c := s
		smaller(&c)
		if c == s || c.Graphs < 1 || c.Tasks < 1 || c.Workers < 1 || c.Clients < 1 || c.Faults < 0 || c.Span < 1e6 {
			continue
		}
		c.MaxEvents = 0

		if Run(c).Failure != nil {
			return c, true
		}
	}

	return s, false
}
