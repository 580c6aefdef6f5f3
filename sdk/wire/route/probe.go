package route

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// A direct route is broken if it stays silent while the worker responds this often through the scheduler.
	probeRounds = 3

	minRound     = time.Second
	maxRound     = 5 * time.Second
	proxyTimeout = 10 * time.Second
)

// These stand in for a worker's ID.
const (
	blockedID  = "(blocked)"  // the configuration disallows the request
	unusableID = "(unusable)" // this process cannot use the address
)

// An outcome is what a probe found out about a direct route.
type outcome int

const (
	unknown   outcome = iota // the worker does not respond to the scheduler either
	reachable                // it responds directly
	silent                   // it does not, and the scheduler may not be asked whether it is only busy
	broken                   // only the scheduler reaches it
)

// probe compares the worker's ID on both routes, since an unrelated server may have its address here. One direct
// request stays pending throughout, so a busy worker responds to it when it responds to the scheduler.
func (c *Chooser) probe(ctx context.Context, address string) outcome {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	direct := make(chan string, 1)
	go c.awaitID(ctx, address, direct)

	var want string
	for range probeRounds {
		start := time.Now()
		want = c.proxiedID(ctx, address)
		if want == "" {
			return unknown
		}

		// What slows one route, such as a saturated link, probably slows the other.
		round := min(minRound+4*time.Since(start), maxRound)

		select {
		case got := <-direct:
			if got == want || (want == blockedID && got != unusableID) {
				return reachable
			}
			return broken
		case <-time.After(round):
		case <-ctx.Done():
			return unknown
		}
	}

	if want == blockedID {
		return silent
	}
	return broken
}

// awaitID asks the server at address for its ID until it responds or ctx is done.
func (c *Chooser) awaitID(ctx context.Context, address string, result chan<- string) {
	for ctx.Err() == nil {
		id, err := c.fetchID(ctx, address, identityRequest())
		if wire.IsFinal(err) || errors.Is(err, wire.ErrPoolClosed) {
			id = unusableID
		}
		if id != "" {
			result <- id
			return
		}

		_ = wait.Sleep(ctx, minRound)
	}
}

// proxiedID returns the ID that the scheduler gets from a worker, or "" if there is none in time.
func (c *Chooser) proxiedID(ctx context.Context, address string) string {
	ctx, cancel := context.WithTimeout(ctx, proxyTimeout)
	defer cancel()

	id, _ := c.fetchID(ctx, c.Scheduler, Proxy(address, identityRequest()))
	return id
}

func (c *Chooser) fetchID(ctx context.Context, address string, m wire.Msg) (string, error) {
	reply, err := c.Pool.CallRaw(ctx, address, m)

	// Dask identifies a blocked handler only by this wording.
	refusal, refused := errors.AsType[*wire.RemoteError](err)
	if refused && strings.Contains(refusal.ExceptionText, "explicitly disallowed") {
		return blockedID, nil
	}
	return Field(reply, "id").Text(), err
}

func identityRequest() *wire.UnknownMsg {
	m, _ := wire.NewRequest("identity") // has no field that could fail
	return m
}
