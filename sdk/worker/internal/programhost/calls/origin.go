package calls

import (
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// OriginOf returns the origin of a run, for a worker class in a program host.
func OriginOf(r *exec.Run) *programhost.Origin {
	msg := r.Message()
	origin := &programhost.Origin{Client: msg.Client, Attempt: msg.EarlierAttempts + 1}
	if len(msg.ResourceRestrictions) > 0 {
		origin.Resources = new(msg.ResourceRestrictions)
	}

	if item := r.Item(); item != nil {
		origin.Attempt = item.Attempt
		origin.Batch = item.Task.Batch
		origin.BatchName = item.BatchName
		origin.BatchIndex = item.Task.Index
	}
	return origin
}
