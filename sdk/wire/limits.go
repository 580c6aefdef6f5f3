package wire

import (
	"fmt"
	"time"
)

// defaultMaxDepth limits the nesting of msgpack values. Package task allows 512 levels,
// and the enclosing message adds a few more.
const defaultMaxDepth = 512 + 32

// Limits restricts the size of messages read from a peer. Zero fields use the defaults.
type Limits struct {
	MaxFrames     int   // frames per message; default 1<<26, since a graph has a frame per task
	MaxFrameBytes int64 // bytes per frame; default 16 GiB
	MaxBytes      int64 // bytes per message; default 64 GiB

	// MaxHeaderBytes limits the size of frame 0, the frame that is decoded. The default
	// is 1 GiB.
	MaxHeaderBytes int64
	MaxDepth       int // msgpack nesting depth; default and maximum 544
}

func (l Limits) withDefaults() Limits {
	l.MaxFrames = orDefault(l.MaxFrames, 1<<26)
	l.MaxFrameBytes = orDefault(l.MaxFrameBytes, 16<<30)
	l.MaxBytes = orDefault(l.MaxBytes, 64<<30)
	l.MaxHeaderBytes = orDefault(l.MaxHeaderBytes, 1<<30)
	l.MaxDepth = min(orDefault(l.MaxDepth, defaultMaxDepth), defaultMaxDepth)
	return l
}

func orDefault[T int | int64 | time.Duration](v, d T) T {
	if v <= 0 {
		return d
	}
	return v
}

// LimitError is returned when a peer's message exceeds one of the Limits.
type LimitError struct {
	What         string // such as "frames" or "bytes in frame 3"
	Value, Limit uint64
}

// Error implements error.
func (e *LimitError) Error() string {
	return fmt.Sprintf("wire: message has %d %s, exceeding the limit of %d; raise Limits if the peer is trusted",
		e.Value, e.What, e.Limit)
}
