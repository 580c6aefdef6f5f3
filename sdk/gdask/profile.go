package gdask

import (
	"context"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/helper/profile"
)

// ProfileOptions filters the samples returned by [Admin.Profile]. The zero value selects
// all tasks.
type ProfileOptions struct {
	Task        string    // task prefix: the function name, or the prefix of custom keys
	Workers     []string  // worker names or addresses
	Start, Stop time.Time // time range; a zero time means unbounded
}

// A Profile summarizes which functions tasks spent their time in.
type Profile struct {
	Samples int64 // number of samples taken

	// Functions lists the sampled functions, in decreasing order of self time.
	Functions []ProfiledFunction
}

// A ProfiledFunction holds the sample counts of one function in a [Profile].
type ProfiledFunction struct {
	Name, File string
	Own        int64 // samples in the function itself
	Total      int64 // samples in the function or its callees
}

// Profile returns a profile of the Go and Python tasks that ran in the last few minutes.
// It measures wall time, so time spent blocked is included. The dashboard's /profile page
// also shows the call tree.
func (a Admin) Profile(ctx context.Context, o ProfileOptions) (*Profile, error) {
	fields := append([]any{"server", false}, optionalField("workers", o.Workers)...)
	if o.Task != "" {
		fields = append(fields, "key", o.Task)
	}

	for name, t := range map[string]time.Time{"start": o.Start, "stop": o.Stop} {
		if !t.IsZero() {
			fields = append(fields, name, float64(t.UnixMicro())/1e6)
		}
	}

	reply, err := a.c.client.Call(ctx, "profile", fields...)
	if err != nil {
		return nil, err
	}

	tree, err := profile.Decode(reply)
	if err != nil {
		return nil, fmt.Errorf("gdask: invalid scheduler response to profile: %w", err)
	}

	p := &Profile{Samples: tree.Count()}
	for _, f := range tree.Functions() {
		p.Functions = append(p.Functions, ProfiledFunction(f))
	}
	return p, nil
}
