package scheduler

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"testing"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/memoryfs"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/testing/memorynet"
)

// By default, a test runs in a synctest bubble, and its connections, HTTP server and journal
// are in memory. A test of sockets or files calls useSockets or useDisk first. The choice
// applies to the whole package, so tests must not run in parallel.
var realSockets, realDisk bool

// useSockets makes the test use loopback TCP. It cannot run in a bubble.
func useSockets(t testing.TB) {
	t.Helper()
	realSockets = true
	t.Cleanup(func() { realSockets = false })
}

// useDisk makes the test's schedulers keep their journals in their state directories.
func useDisk(t testing.TB) {
	t.Helper()
	realDisk = true
	t.Cleanup(func() { realDisk = false })
}

func testTransports() (*comm.Set, error) {
	if realSockets {
		return comm.NewSet(comm.TCP(), comm.Unix(), memory)
	}
	return comm.NewSet(memorynet.Transport(), memory)
}

// dialTCP connects to a port on the test's network.
func dialTCP(ctx context.Context, network, address string) (net.Conn, error) {
	if realSockets {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	return memorynet.Dial(ctx, network, address)
}

// httpClient returns a client for the test's network. It accepts any certificate.
func httpClient() *http.Client {
	transport := &http.Transport{
		DialContext:       dialTCP,
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
	}
	return &http.Client{Timeout: testTimeout, Transport: transport}
}

// memoryJournals maps the path of each journal to its *memoryfs.FS.
var memoryJournals sync.Map

// newScheduler is like New, but uses the test's network and file system.
func newScheduler(t testing.TB, o Options) *Scheduler {
	t.Helper()
	s, err := New(o)
	if err != nil {
		t.Fatal(err)
	}

	if !realSockets {
		s.info.Dashboard.Listen = memorynet.Listen
	}
	if !realDisk {
		s.openJournal = openMemoryJournal
	}
	return s
}

func openMemoryJournal(ctx context.Context, o journal.Options) (*journal.Journal, journal.Recovered, error) {
	files, _ := memoryJournals.LoadOrStore(o.Directory, memoryfs.New(nil))
	return journal.OpenFS(context.WithoutCancel(ctx), files.(*memoryfs.FS), o)
}

// losePower closes s, and leaves its successor only what its in-memory journal had synced.
func losePower(t *testing.T, s *Scheduler) {
	t.Helper()
	path := s.journal.Status().Directory
	files, _ := memoryJournals.Load(path)
	synced := files.(*memoryfs.FS).After(memoryfs.LostAll)

	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	memoryJournals.Store(path, memoryfs.New(synced))
}
