package coordination

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

// lockHandlers implement Dask's Semaphore, Lock (a semaphore with one lease), MultiLock
// and Event.
var lockHandlers = request.Handlers{
	"semaphore_register":       semaphoreRegister,
	"semaphore_acquire":        semaphoreAcquire,
	"semaphore_claim":          semaphoreClaim,
	"semaphore_release":        semaphoreRelease,
	"semaphore_refresh_leases": semaphoreRefresh,
	"semaphore_value":          semaphoreValue,
	"semaphore_close":          semaphoreClose,
	"multi_lock_acquire":       multiLockAcquire,
	"multi_lock_claim":         multiLockClaim,
	"multi_lock_release":       multiLockRelease,
	"event_set":                eventSet,
	"event_clear":              eventClear,
	"event_wait":               eventWait,
	"event_is_set":             eventIsSet,
}

// semaphoreLimits reads the fields that describe a semaphore.
func semaphoreLimits(c *request.Call) (leases int, timeout time.Duration) {
	var fallback time.Duration
	if !c.FromDask() {
		fallback = c.Options.LeaseTimeout
	}
	return int(c.Float("max_leases", 0)), c.Duration("lease_timeout", fallback)
}

func semaphoreRegister(c *request.Call) (any, error) {
	leases, timeout := semaphoreLimits(c)
	return coordinate(c, func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.SemaphoreRegister{Caller: caller, Name: name, Max: leases, Timeout: timeout}
	})
}

// leaseRequest reads a request to acquire or claim a lease, apart from its caller and name.
func leaseRequest(c *request.Call) (e coord.SemaphoreJoin, err error) {
	e.Max, e.Timeout = semaphoreLimits(c)
	e.Lease = c.Text("lease_id")
	if e.Lease == "" {
		err = message.PythonError("ValueError", "%s: missing lease_id; specify a unique ID", c.Operation)
	}
	return e, err
}

func semaphoreAcquire(c *request.Call) (any, error) {
	e, err := leaseRequest(c)
	if err != nil {
		return nil, err
	}

	reply, err := submitNamed(c, timeoutField(c, noTimeout), func(caller coord.Caller, name wire.Key) coord.Event {
		e.Caller = caller
		e.Name = name
		return e
	})
	if reply.OK {
		undoIfUnsent(c, e.Caller, coord.SemaphoreRelease{
			Caller: coord.Caller{Owner: e.Owner},
			Name:   e.Name,
			Lease:  e.Lease,
		})
	}
	return reply.OK, err
}

func semaphoreClaim(c *request.Call) (any, error) {
	e, err := leaseRequest(c)
	if err != nil {
		return nil, err
	}

	reply, err := submitNamed(c, noTimeout, func(caller coord.Caller, name wire.Key) coord.Event {
		e.Caller = caller
		e.Name = name
		return coord.SemaphoreClaim(e)
	})
	return reply.OK, err
}

func semaphoreRelease(c *request.Call) (any, error) {
	return coordinate(c, func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.SemaphoreRelease{Caller: caller, Name: name, Lease: c.Text("lease_id"), Strict: c.Has("client")}
	})
}

func semaphoreRefresh(c *request.Call) (any, error) {
	leases, err := c.Texts("lease_ids")
	if err != nil {
		return nil, err
	}
	return coordinate(c, func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.SemaphoreRefresh{Caller: caller, Name: name, Leases: leases}
	})
}

func semaphoreValue(c *request.Call) (any, error) {
	reply, err := submitNamed(c, noTimeout, func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.SemaphoreValue{Caller: caller, Name: name}
	})
	return reply.N, err
}

func semaphoreClose(c *request.Call) (any, error) {
	return coordinate(c, func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.SemaphoreClose{Caller: caller, Name: name}
	})
}

func multiLockAcquire(c *request.Call) (any, error) {
	locks, err := c.Keys("locks")
	if err != nil {
		return nil, err
	}

	e := coord.MultiAcquire{Locks: locks, ID: c.Text("id"), Need: int(c.Float("num_locks", float64(len(locks))))}
	reply, err := submit(c, session.CoordinationRequest{
		Timeout: timeoutField(c, noTimeout),
		Make: func(caller coord.Caller) coord.Event {
			e.Caller = caller
			return e
		},
	})
	if !reply.OK {
		return false, err
	}

	undoIfUnsent(c, e.Caller, coord.MultiRelease{Caller: coord.Caller{Owner: e.Owner}, ID: e.ID})
	if e.Request == (coord.Request{}) {
		return true, nil
	}
	return message.NewResponse(reply.Locks), nil // the holder needs them for its claim
}

func multiLockClaim(c *request.Call) (any, error) {
	locks, err := c.Keys("locks")
	if err != nil {
		return nil, err
	}
	return submitNoWait(c, func(caller coord.Caller) coord.Event {
		return coord.MultiClaim{Caller: caller, Locks: locks, ID: c.Text("id")}
	})
}

func multiLockRelease(c *request.Call) (any, error) {
	_, err := submit(c, session.CoordinationRequest{
		Timeout: noTimeout,
		Make: func(caller coord.Caller) coord.Event {
			return coord.MultiRelease{Caller: caller, ID: c.Text("id")}
		},
	})
	return nil, err
}

func eventSet(c *request.Call) (any, error) {
	return coordinate(c, func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.FlagSet{Caller: caller, Name: name}
	})
}

func eventClear(c *request.Call) (any, error) {
	return coordinate(c, func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.FlagClear{Caller: caller, Name: name}
	})
}

func eventWait(c *request.Call) (any, error) {
	reply, err := submitNamed(c, timeoutField(c, noTimeout), func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.FlagWait{Caller: caller, Name: name}
	})
	return reply.OK, err
}

func eventIsSet(c *request.Call) (any, error) {
	reply, err := submitNamed(c, noTimeout, func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.FlagIsSet{Caller: caller, Name: name}
	})
	return reply.OK, err
}
