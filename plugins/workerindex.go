package plugins

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/worker"
)

// workerIndexes assigns the indexes described at [worker.Info]. A worker's supervisor
// holds a host-wide lock for its index, which the kernel releases if the supervisor dies.
type workerIndexes struct {
	mu   sync.Mutex
	held map[worker.Handle]*workerIndex
}

// workerIndex is a locked index.
type workerIndex struct {
	number  int
	release func() // safe to call more than once
}

// errLocked is returned by lockOnHost if the lock is held.
var errLocked = errors.New("lock is held")

// take locks the lowest index that is free for each class in a list, so that a class can divide
// the host's devices even among workers whose other classes differ.
func (x *workerIndexes) take(ctx context.Context, group, classes string, o worker.StartOptions) (*workerIndex, error) {
	scheduler := schedulerIdentity(ctx, o.Scheduler)

	var prefixes []string
	for i, class := range SplitClasses(classes) {
		if i > 0 && (class == worker.Subprocess || class == worker.Python) { // only selects the engine
			continue
		}

		key := sha256.Sum256(fmt.Appendf(nil, "%d %q %q %q", os.Getuid(), scheduler, o.Pool, group+class))
		prefixes = append(prefixes, fmt.Sprintf("worker-%x", key[:12]))
	}

	x.releaseExited()
	for number := 0; ; number++ {
		unlock, err := lockAll(prefixes, number)
		if err == nil {
			return &workerIndex{number: number, release: sync.OnceFunc(unlock)}, nil
		}
		if !errors.Is(err, errLocked) {
			return nil, fmt.Errorf("failed to reserve an index for the worker on this host: %w", err)
		}
	}
}

// releaseExited frees the indexes of exited workers. A replacement can start before the goroutine in holdFor wakes up.
func (x *workerIndexes) releaseExited() {
	x.mu.Lock()
	defer x.mu.Unlock()

	for w, index := range x.held {
		if hasExited(w) {
			index.release()
		}
	}
}

// ReleaseIndexes frees the indexes of exited workers immediately, for successors that other classes start.
func (c *WorkerClasses) ReleaseIndexes() { c.indexes.releaseExited() }

// lockAll takes either all of the locks with the given number, or none.
func lockAll(prefixes []string, number int) (unlock func(), err error) {
	var held []func()
	unlock = func() {
		for _, release := range slices.Backward(held) { // the worker that gets the first lock also gets the others
			release()
		}
	}

	for _, prefix := range prefixes {
		release, err := lockOnHost(fmt.Sprintf("%s-%d", prefix, number))
		if err != nil {
			unlock()
			return nil, err
		}
		held = append(held, release)
	}
	return unlock, nil
}

// holdFor releases index once w has permanently exited. The goroutine belongs to owner.
func (x *workerIndexes) holdFor(w worker.Handle, index *workerIndex, owner *sync.WaitGroup) {
	x.mu.Lock()
	defer x.mu.Unlock()

	if x.held == nil {
		x.held = map[worker.Handle]*workerIndex{}
	}
	x.held[w] = index

	owner.Go(func() {
		<-w.Done()
		index.release()

		x.mu.Lock()
		defer x.mu.Unlock()
		delete(x.held, w)
	})
}

// lookupTimeout limits the resolution of the scheduler's host name.
const lookupTimeout = 10 * time.Second

// schedulerIdentity returns the same string for the various ways to write a scheduler's
// address, since workers that are started separately may not agree on one.
func schedulerIdentity(ctx context.Context, address string) string {
	_, location := comm.Split(address, "")
	host, port, err := net.SplitHostPort(location)
	if err != nil {
		return location
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil || len(ips) == 0 {
		return location
	}

	for i := range ips {
		ips[i] = ips[i].Unmap()
	}

	if slices.ContainsFunc(ips, isLocalIP) {
		return ":" + port
	}

	lowest := slices.MinFunc(ips, netip.Addr.Compare)
	return net.JoinHostPort(lowest.String(), port)
}

func isLocalIP(ip netip.Addr) bool {
	if ip.IsLoopback() || ip.IsUnspecified() {
		return true
	}

	addresses, _ := net.InterfaceAddrs() // without them, the host is identified by its address like any other
	return slices.ContainsFunc(addresses, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip.AsSlice())
	})
}
