package pool

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

func (p *Pool) noteBadHost(host, reason string) {
	if p.badHosts == nil {
		p.badHosts = map[string]string{}
	}
	if host != "" {
		p.badHosts[host] = reason
	}
}

// describeBadHosts sets the fields of s about the hosts on which workers cannot start.
func (p *Pool) describeBadHosts(s *State) {
	if len(p.badHosts) == 0 {
		return
	}

	runsElsewhere := false
	for _, w := range p.activeWorkers() {
		if p.badHosts[w.job.Host] == "" {
			runsElsewhere = runsElsewhere || w.connected()
			s.StartsElsewhere = s.StartsElsewhere || w.joined.IsZero()
		}
	}

	if hosts := slices.Sorted(maps.Keys(p.badHosts)); runsElsewhere {
		s.HostProblem = fmt.Sprintf("continuing without %s (%s)", strings.Join(hosts, ", "), p.badHosts[hosts[0]])
	}
}
