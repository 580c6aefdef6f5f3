package admissionv1

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/admission"
)

// NewRejection returns the response that rejects a request, even if the reason is empty.
func NewRejection(reason string) *AdmitResponse {
	return &AdmitResponse{Rejection: cmp.Or(valid(reason), "no reason given")}
}

// NewAcceptance returns the response that turns the settings of the groups in before into those in after.
func NewAcceptance(before, after []*admission.Group) *AdmitResponse {
	out := &AdmitResponse{}
	for i, old := range before {
		g := after[i]
		c := &Change{
			Group:             int64(i),
			Priority:          ifChanged(old.Priority, g.Priority),
			AllowOtherWorkers: ifChanged(old.AllowOtherWorkers, g.AllowOtherWorkers),
			Retries:           ifChanged(int64(old.Retries), int64(g.Retries)),
			TimeLimitSeconds:  ifChanged(old.TimeLimit.Seconds(), g.TimeLimit.Seconds()),
		}
		if !maps.Equal(old.Resources, g.Resources) {
			c.Resources = &Resources{Amounts: validKeys(g.Resources)}
		}
		if !slices.Equal(old.Workers, g.Workers) {
			c.Workers = &Workers{Names: validList(g.Workers)}
		}

		changesPlacement := c.Resources != nil || c.Workers != nil || c.AllowOtherWorkers != nil
		if changesPlacement || c.Priority != nil || c.Retries != nil || c.TimeLimitSeconds != nil {
			out.Changes = append(out.Changes, c)
		}
	}
	return out
}

func ifChanged[T comparable](before, after T) *T {
	if before == after {
		return nil
	}
	return &after
}

// Apply makes the response's changes to the groups of its request. After an error, some may have been made.
func (r *AdmitResponse) Apply(groups []*admission.Group) error {
	for _, c := range r.Changes {
		if c.Group < 0 || c.Group >= int64(len(groups)) {
			return fmt.Errorf("it changed the group with index %d, but the request has %d groups", c.Group, len(groups))
		}
		if seconds := c.GetTimeLimitSeconds(); seconds < 0 || math.IsNaN(seconds) {
			return fmt.Errorf("it set a time limit of %v seconds, which must be at least 0", seconds)
		}

		g := groups[c.Group]
		if c.Priority != nil {
			g.Priority = *c.Priority
		}
		if c.Resources != nil {
			g.Resources = validKeys(c.Resources.Amounts) // never nil
		}
		if c.Workers != nil {
			g.Workers = c.Workers.Names
		}
		if c.AllowOtherWorkers != nil {
			g.AllowOtherWorkers = *c.AllowOtherWorkers
		}
		if c.Retries != nil {
			g.Retries = int(*c.Retries)
		}
		if c.TimeLimitSeconds != nil {
			g.TimeLimit = duration(*c.TimeLimitSeconds)
		}
	}
	return nil
}

// duration converts seconds, without overflowing.
func duration(seconds float64) time.Duration {
	const longest = float64(math.MaxInt64 / time.Second)
	return time.Duration(math.Round(min(seconds, longest) * float64(time.Second)))
}
