package instance

import (
	"context"
	"net"

	"github.com/hashicorp/go-hclog"
)

// Internals holds the operations and properties of a worker class that are not in its public API.
// Package hosting documents those that it uses.
type Internals struct {
	NewInstance      func(ctx context.Context) (*Instance, error)
	ServeLayer       func(ctx context.Context, conn net.Conn) error
	SetDefaultLogger func(l hclog.Logger)
	NeedsOwnEngine   bool
	RequiresPython   bool
}

// A Holder is embedded in worker.Class. Its only method is unexported, so it adds nothing to the
// API of Class, but lets [InternalsOf] accept one without importing package worker.
type Holder struct{ held Internals }

// Hold returns a Holder for the given internals.
func Hold(internals Internals) Holder { return Holder{held: internals} }

func (h *Holder) internals() Internals { return h.held }

// InternalsOf returns the internals of a *worker.Class.
func InternalsOf(class interface{ internals() Internals }) Internals { return class.internals() }
