// Coordinate shows how to cooperate with other Go or Python programs through a
// scheduler's queues, variables, locks and events. It reads numbers from the "numbers"
// queue and writes their squares to the "squares" queue. It counts them in the "done"
// variable, guarded by the "counter" lock, and exits when the "enough" event is set.
//
// Start a scheduler, set "done" to 0 from another program, and then run this program from
// its directory:
//
//	go run . tcp://127.0.0.1:8786
package main

import (
	"context"
	"errors"
	"os"
	"sync"

	"github.com/gdask/gdask/sdk/gdask"
)

func main() { gdask.Main(coordinate) }

func coordinate(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	address, err := gdask.FindScheduler(ctx, "", os.Getenv)
	if len(os.Args) == 2 {
		address = os.Args[1]
	}
	if address == "" {
		return errors.Join(err, errors.New("coordinate: missing scheduler address; pass one such as tcp://127.0.0.1:8786"))
	}

	c, err := gdask.NewClient(ctx, address)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	var waiting sync.WaitGroup
	waiting.Go(func() {
		_ = gdask.NewEvent(c, "enough").Wait(ctx) // an error also stops the program
		cancel()
	})
	defer func() {
		cancel() // unblocks Wait if the program exits for another reason
		waiting.Wait()
	}()

	numbers := gdask.NewQueue[int](c, "numbers", 0)
	squares := gdask.NewQueue[int](c, "squares", 0)
	for {
		n, err := numbers.Get(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		}

		if err := squares.Put(ctx, n*n); err != nil {
			return err
		}
		if err := count(ctx, c); err != nil {
			return err
		}
	}
}

// count increments the "done" variable. It holds a lock because other programs may update
// the variable concurrently.
func count(ctx context.Context, c *gdask.Client) (err error) {
	lock := gdask.NewLock(c, "counter")
	if err := lock.Lock(ctx); err != nil {
		return err
	}

	// The release must complete even if the program is told to stop meanwhile.
	defer func() { err = errors.Join(err, lock.Unlock(context.WithoutCancel(ctx))) }()

	done := gdask.NewVariable[int](c, "done")
	n, err := done.Get(ctx)
	if err != nil {
		return err
	}
	return done.Set(ctx, n+1)
}
