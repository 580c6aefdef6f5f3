package options

import (
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/program"
)

// Values of Programs.Senders.
const (
	// Authenticated accepts programs from all clients, since only authenticated clients
	// can connect.
	Authenticated = "authenticated"

	// Nobody accepts no programs, so workers run only their built-in functions.
	Nobody = "nobody"
)

// Programs controls which client programs may run on workers and how much storage they may use.
type Programs struct {
	// Senders controls who may send programs: [Authenticated], the default, or [Nobody].
	Senders string

	// MaxSize is the maximum size of an executable or of an environment's compressed layer, in bytes.
	// Zero means 1 GiB for an executable, and no limit for a layer.
	MaxSize int64

	// Store configures where executables are stored.
	Store program.StoreOptions
}

func (p Programs) withDefaults(d Programs) (Programs, error) {
	setDefault(&p.Senders, d.Senders)
	if valid := SendersOfPrograms(); !slices.Contains(valid, p.Senders) {
		return p, field.Errorf("scheduler: invalid %s %q: must be one of %s",
			field.Name("Programs.Senders"), p.Senders, strings.Join(valid, ", "))
	}
	return p, nil
}

// SendersOfPrograms returns the valid values of Programs.Senders.
func SendersOfPrograms() []string { return []string{Authenticated, Nobody} }
