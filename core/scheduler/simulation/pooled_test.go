package simulation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// pooledLock has tasks compete for a multi-lock. They all finish only if the lock never stays with a dead one.
func (u *user) pooledLock() {
	ids := []int{u.newID(), u.newID()}
	var futures []*gdask.Future[int]
	for _, id := range ids {
		futures = append(futures, keep(u, pooledLocked.Submit(u.client.Client, id, 8*u.duration())))
	}

	for i, f := range futures {
		u.expect(guaranteeLock, f, ids[i])
	}
}

var pooledLocked = gdask.Func[int]("pooled-locked", func(ctx context.Context, id int, d time.Duration) (int, error) {
	w, p := processOf(ctx)
	c := &daskClient{w, p, wire.NewPool(p.transports().Dial, wire.Settings{}, 0)}
	defer c.pool.Close()

	for ctx.Err() == nil && !p.isDead.Load() && time.Since(w.stopAt) < patience {
		hasHeld := c.tryLock(ctx, d)
		if hasHeld {
			return id, nil
		}
	}
	return 0, errors.Join(ctx.Err(), errors.New("the multi-lock was never free"))
})

// A daskClient sends requests as Dask's does: on pooled connections, without saying who sends them, and only once.
type daskClient struct {
	world   *world
	process *process
	pool    *wire.Pool
}

func (c *daskClient) call(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	return c.pool.CallOnce(ctx, schedulerAddress, must(wire.NewRequest(op, fields...)))
}

// tryLock holds the multi-lock for d, and reports whether it got it.
func (c *daskClient) tryLock(ctx context.Context, d time.Duration) bool {
	const msgpackTrue = "\xc3"
	w := c.world
	id := fmt.Sprint("request-", w.newID())

	// A scheduler cannot tell who holds such a lock from before its start, so each gets a new one.
	name := fmt.Sprint("pooled-", w.schedulers.Load())
	response, err := c.call(ctx, "multi_lock_acquire", "locks", []string{name}, "id", id, "timeout", 20)
	switch {
	case err != nil: // the scheduler may grant it until it notices the broken connection
		sleep(time.Second)
	case string(response.Raw) == msgpackTrue:
		w.history.addf("%s holds %s", c.process.name, name)
		_ = wait.Sleep(ctx, d)
	default:
		return false
	}

	c.release(context.WithoutCancel(ctx), id)
	return err == nil
}

// release does what a careful program would: it tries until a scheduler answers.
func (c *daskClient) release(ctx context.Context, id string) {
	for !c.process.isDead.Load() && time.Since(c.world.stopAt) < patience {
		_, err := c.call(ctx, "multi_lock_release", "id", id)
		_, isRefused := errors.AsType[*wire.RemoteError](err)
		if err == nil || (isRefused && !errors.Is(err, knownerrors.ErrNotHandled)) {
			return
		}
		sleep(time.Second)
	}
}
