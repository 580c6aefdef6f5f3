package ssh

import (
	"slices"
	"time"
)

const (
	// hostCooldown is how long a host is skipped after failing to start a job, unless all
	// other hosts have failed too.
	hostCooldown = time.Minute

	// maxLogins limits concurrent logins per host. Many SSH servers start dropping
	// connections at ten.
	maxLogins = 4
)

// host is a machine that runs jobs. The manager's lock guards all fields except name and
// the channels.
type host struct {
	name       string
	logins     chan struct{} // semaphore for logins in progress
	copying    chan struct{} // semaphore held while checking for and copying the program
	jobs       int           // number of starting or running jobs
	avoidUntil time.Time
}

func newHost(name string) *host {
	return &host{name: name, logins: make(chan struct{}, maxLogins), copying: make(chan struct{}, 1)}
}

// chooseHost returns the untried host with the fewest jobs, or nil if none is left. A
// host that is listed twice gets twice as many jobs. Hosts that failed recently are
// chosen last.
func chooseHost(listed, tried []*host, now time.Time) (best *host) {
	share := map[*host]int{}
	for _, h := range listed {
		share[h]++
	}

	isBetter := func(a, b *host) bool {
		avoidA, avoidB := now.Before(a.avoidUntil), now.Before(b.avoidUntil)
		if avoidA != avoidB {
			return avoidB
		}
		return (a.jobs+1)*share[b] < (b.jobs+1)*share[a]
	}
	for _, h := range listed {
		if !slices.Contains(tried, h) && (best == nil || isBetter(h, best)) {
			best = h
		}
	}
	return best
}
