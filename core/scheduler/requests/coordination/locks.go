package coordination

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/wire"
)

// lockHandlers implement Dask's Semaphore, Lock (a semaphore with one lease), MultiLock
// and Event.
var lockHandlers = request.Handlers{
	"semaphore_register":       semaphoreRegister,
	"semaphore_acquire":        semaphoreAcquire,
	"semaphore_release":        semaphoreRelease,
	"semaphore_refresh_leases": semaphoreRefresh,
	"semaphore_value":          semaphoreValue,
	"semaphore_close":          semaphoreClose,
	"multi_lock_acquire":       multiLockAcquire,
	"multi_lock_release":       multiLockRelease,
	"event_set":                eventSet,
	"event_clear":              eventClear,
	"event_wait":               eventWait,
	"event_is_set":             eventIsSet,
}

func semaphoreRegister(c *request.Call) (any, error) {
	var absent time.Duration
	if !c.FromDask() {
		absent = c.Options.LeaseTimeout
	}
	timeout := c.Duration("lease_timeout", absent)
	return coordinate(c, func(by coord.Caller, name wire.Key) coord.Event {
		return coord.SemaphoreRegister{Caller: by, Name: name, Max: int(c.Float("max_leases", 0)), Timeout: timeout}
	})
}

func semaphoreAcquire(c *request.Call) (any, error) {
	lease := c.Text("lease_id")
	if lease == "" {
		return nil, message.PythonError("ValueError", "semaphore_acquire: missing lease_id; specify a unique ID")
	}
	var release coord.SemaphoreRelease
	a, err := submitNamed(c, timeoutField(c, noTimeout), func(by coord.Caller, name wire.Key) coord.Event {
		release = coord.SemaphoreRelease{Caller: coord.Caller{Owner: by.Owner}, Name: name, Lease: lease}
		return coord.SemaphoreAcquire{Caller: by, Name: name, Lease: lease}
	})
	if a.OK {
		c.Undo = func() { c.Loop.CoordinateLater(release) }
	}
	return a.OK, err
}

func semaphoreRelease(c *request.Call) (any, error) {
	return coordinate(c, func(by coord.Caller, name wire.Key) coord.Event {
		return coord.SemaphoreRelease{Caller: by, Name: name, Lease: c.Text("lease_id"), Strict: c.Has("client")}
	})
}

func semaphoreRefresh(c *request.Call) (any, error) {
	leases, err := c.Texts("lease_ids")
	if err != nil {
		return nil, err
	}
	return coordinate(c, func(by coord.Caller, name wire.Key) coord.Event {
		return coord.SemaphoreRefresh{Caller: by, Name: name, Leases: leases}
	})
}

func semaphoreValue(c *request.Call) (any, error) {
	a, err := submitNamed(c, noTimeout, func(by coord.Caller, name wire.Key) coord.Event {
		return coord.SemaphoreValue{Caller: by, Name: name}
	})
	return a.N, err
}

func semaphoreClose(c *request.Call) (any, error) {
	return coordinate(c, func(by coord.Caller, name wire.Key) coord.Event { return coord.SemaphoreClose{Caller: by, Name: name} })
}

func multiLockAcquire(c *request.Call) (any, error) {
	locks, err := c.Keys("locks")
	if err != nil {
		return nil, err
	}
	e := coord.MultiAcquire{Locks: locks, ID: c.Text("id"), Need: int(c.Float("num_locks", float64(len(locks))))}
	a, err := submit(c, loop.CoordinationRequest{Timeout: timeoutField(c, noTimeout), Make: func(by coord.Caller) coord.Event {
		e.Caller = by
		return e
	}})
	if a.OK {
		c.Undo = func() { c.Loop.CoordinateLater(coord.MultiRelease{Caller: coord.Caller{Owner: e.Owner}, ID: e.ID}) }
	}
	return a.OK, err
}

func multiLockRelease(c *request.Call) (any, error) {
	_, err := submit(c, loop.CoordinationRequest{Timeout: noTimeout, Make: func(by coord.Caller) coord.Event {
		return coord.MultiRelease{Caller: by, ID: c.Text("id")}
	}})
	return nil, err
}

func eventSet(c *request.Call) (any, error) {
	return coordinate(c, func(by coord.Caller, name wire.Key) coord.Event { return coord.FlagSet{Caller: by, Name: name} })
}

func eventClear(c *request.Call) (any, error) {
	return coordinate(c, func(by coord.Caller, name wire.Key) coord.Event { return coord.FlagClear{Caller: by, Name: name} })
}

func eventWait(c *request.Call) (any, error) {
	a, err := submitNamed(c, timeoutField(c, noTimeout), func(by coord.Caller, name wire.Key) coord.Event {
		return coord.FlagWait{Caller: by, Name: name}
	})
	return a.OK, err
}

func eventIsSet(c *request.Call) (any, error) {
	a, err := submitNamed(c, noTimeout, func(by coord.Caller, name wire.Key) coord.Event {
		return coord.FlagIsSet{Caller: by, Name: name}
	})
	return a.OK, err
}
