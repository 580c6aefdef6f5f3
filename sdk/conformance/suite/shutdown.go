package suite

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// shutdownRules check how a plugin of any kind shuts down.
var shutdownRules = []rule{
	{
		name:  "lifecycle/shutdown",
		check: checkShutdown,
		reason: "Shutdown must stop the plugin's work within the grace period and respond, and the process must then exit " +
			"with status 0, whether idle or busy, even if Shutdown is called twice",
		hint: "stop the work, respond, stop the server, and return from main",
	},
	{
		name:   "lifecycle/cycles",
		check:  checkCycles,
		reason: "a plugin must not leave any processes, sockets or files behind after it shuts down",
		hint:   "remove sockets and directories before exiting",
	},
}

func checkShutdown(ctx context.Context, e *env) error {
	idle, err := e.startConfigured(ctx)
	if err != nil {
		return err
	}
	if err := idle.shutdown(ctx); err != nil {
		return fmt.Errorf("while idle: %w", err)
	}

	p, err := e.startWorking(ctx)
	if err != nil {
		return err
	}

	if err := p.stopEngine(ctx); err != nil {
		return err
	}

	results := make(chan error, 2)
	for range cap(results) {
		go func() { results <- p.callShutdown(ctx) }()
	}

	// Whichever call arrives second may find the server gone, but neither may hang.
	first := <-results
	second := <-results
	switch {
	case first != nil && second != nil:
		return first
	case status.Code(second) == codes.DeadlineExceeded:
		return fmt.Errorf("concurrent second Shutdown: %w", second)
	}
	return p.checkCleanExit(ctx)
}

// cycles is the number of times that the plugin is started and shut down.
const cycles = 10

func checkCycles(ctx context.Context, e *env) error {
	for i := range cycles {
		p, err := e.startWorking(ctx)
		if err == nil {
			err = p.shutdown(ctx)
		}
		if err != nil {
			return fmt.Errorf("cycle %d of %d: %w", i+1, cycles, err)
		}
	}

	return eventually(ctx, func() error {
		left, err := e.files()
		if err != nil || len(left) > 0 {
			return errors.Join(err, fmt.Errorf("files left behind after %d cycles: %s",
				cycles, shorten(fmt.Sprint(left))))
		}
		return nil
	})
}
