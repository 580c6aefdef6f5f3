package programs

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/program/environment"
	"github.com/gdask/gdask/sdk/wire"
)

func TestTrees_ThousandHosts(t *testing.T) {
	var ts trees
	defer ts.clear()

	assign := func(host, failed string) *delivery.Source {
		source, _ := ts.assign(&delivery.Read{ID: "file", Ticket: host, Peer: host, Failed: failed}, nil)
		return source
	}

	parents := map[string]string{}
	for i := range 1000 {
		if source := assign(strconv.Itoa(i), ""); source != nil {
			parents[strconv.Itoa(i)] = source.Ticket
		}
	}

	// check requires every remaining host to be near the scheduler, which also rules out cycles.
	lost := map[string]bool{}
	check := func(maxCopies, maxDepth int) {
		t.Helper()
		copies := 0
		for i := range 1000 {
			host := strconv.Itoa(i)
			if !lost[host] && parents[host] == "" {
				copies++
			}

			for depth := 0; host != "" && !lost[host]; depth++ {
				if depth > maxDepth {
					t.Fatalf("host %d is more than %d hops from the scheduler", i, maxDepth)
				}
				host = parents[host]
			}
		}
		if copies > maxCopies {
			t.Errorf("the scheduler sends %d copies, want at most %d", copies, maxCopies)
		}
	}
	check(2, 9)

	for i := 0; i < 1000; i += 10 {
		lost[strconv.Itoa(i)] = true
	}
	for i := range 1000 {
		for host := strconv.Itoa(i); !lost[host] && lost[parents[host]]; {
			failed := parents[host]
			delete(parents, host)

			assign(host, failed)
			if source := assign(host, failed); source != nil { // as if the first response was lost
				parents[host] = source.Ticket
			}
		}
	}
	check(5, 30)
}

// network connects simulated hosts that download one file.
type network struct {
	*cluster
	file    delivery.Executable
	content []byte
	peers   map[string]*delivery.Peers
	sent    atomic.Int64 // bytes, by the scheduler
	serving sync.WaitGroup

	// fault returns the connection through which a host serves others, or nil if it accepts none.
	fault func(host string, c net.Conn) net.Conn
}

// chunkTime is how long the scheduler takes to send a chunk.
const chunkTime = 3 * time.Second

func newNetwork(t *testing.T, hosts, size int) *network {
	t.Helper()

	n := &network{cluster: newCluster(t, options.Programs{}), content: make([]byte, size), peers: map[string]*delivery.Peers{}}
	_, _ = rand.NewChaCha8([32]byte{}).Read(n.content) // never fails
	n.file = delivery.Executable{ID: fmt.Sprintf("%x", sha256.Sum256(n.content)), Size: int64(size)}
	n.fault = func(_ string, c net.Conn) net.Conn { return c }
	t.Cleanup(n.serving.Wait)

	n.programs.AddPlugin(n.file.ID, func(offset int64, size int) ([]byte, error) {
		return n.content[offset:min(int(offset)+size, len(n.content))], nil
	})

	for i := range hosts {
		host := strconv.Itoa(i)
		n.peers[host] = &delivery.Peers{Dial: n.dial, Address: func(context.Context) string { return host }}
	}
	return n
}

// bufferedPipe is like net.Pipe, but lets both ends write first, as they do in a handshake.
func (n *network) bufferedPipe() (client, server net.Conn) {
	client, near := net.Pipe()
	far, server := net.Pipe()
	for _, ends := range [][2]net.Conn{{near, far}, {far, near}} {
		n.serving.Go(func() {
			_, _ = io.Copy(ends[0], ends[1])
			_ = ends[0].Close()
		})
	}
	return client, server
}

func (n *network) dial(ctx context.Context, host string) (net.Conn, error) {
	client, server := n.bufferedPipe()
	faulty := n.fault(host, server)
	if faulty == nil {
		<-ctx.Done()
		return nil, errors.Join(ctx.Err(), client.Close(), server.Close())
	}

	n.serving.Go(func() {
		defer server.Close()
		c, err := wire.AcceptConn(n.t.Context(), faulty, wire.Settings{})
		for err == nil {
			var in wire.Incoming
			if in, err = c.Recv(); err == nil {
				err = c.SendValue(n.peers[host].Answer(n.t.Context(), in.Msgs[0]))
			}
		}
	})
	return client, nil
}

// download has each host fetch the file, and returns the copies that the scheduler sent.
func (n *network) download() (copies float64) {
	call := func(ctx context.Context, request wire.Msg, reply wire.Body) error {
		err := n.call(ctx, request, reply)
		if size := len(reply.(*delivery.ReadReply).Data); size > 0 {
			n.sent.Add(int64(size))
			return wait.Sleep(ctx, chunkTime)
		}
		return err
	}

	var downloads sync.WaitGroup
	for i := range len(n.peers) {
		f := n.fetcher(strconv.Itoa(i))
		f.Call = call
		f.Peers = n.peers[strconv.Itoa(i)]

		downloads.Go(func() {
			file, err := f.OpenData(n.t.Context(), n.file)
			if err != nil {
				n.t.Errorf("host %d: %v", i, err)
				return
			}
			defer file.Close()

			if got, _ := io.ReadAll(file); !bytes.Equal(got, n.content) {
				n.t.Errorf("host %d has another file", i)
			}
		})
		synctest.Wait() // hosts join in order
	}

	downloads.Wait()
	return float64(n.sent.Load()) / float64(n.file.Size)
}

// faultyConn applies a function to the large writes of a connection, which are chunks.
type faultyConn struct {
	net.Conn
	write func(c net.Conn, b []byte) (int, error)
}

func (c faultyConn) Write(b []byte) (int, error) {
	if len(b) < 10_000 {
		return c.Conn.Write(b)
	}
	return c.write(c.Conn, b)
}

func TestDownload_FromPeers(t *testing.T) {
	vanish := func(c net.Conn, b []byte) (int, error) {
		_, _ = c.Write(b[:len(b)/2])
		_, _ = io.Copy(io.Discard, c) // until the reader gives up
		return 0, net.ErrClosed
	}
	corrupt := func(c net.Conn, b []byte) (int, error) {
		b = bytes.Clone(b)
		b[len(b)/2]++
		return c.Write(b)
	}
	trickle := func(c net.Conn, b []byte) (int, error) {
		for i := range 10 {
			<-time.After(5 * time.Second)
			if _, err := c.Write(b[i*len(b)/10 : (i+1)*len(b)/10]); err != nil {
				return 0, err
			}
		}
		return len(b), nil
	}

	for name, c := range map[string]struct {
		hosts, size int
		faulty      string // "*" for all
		write       func(c net.Conn, b []byte) (int, error)
		copies      float64       // at most
		took        time.Duration // at most, in simulated time
	}{
		"many hosts":       {hosts: 30, size: 100_000, copies: 2, took: chunkTime},
		"several chunks":   {hosts: 7, size: delivery.PieceSize + 100_000, copies: 2, took: 2 * chunkTime},
		"first host stops": {hosts: 30, size: 100_000, faulty: "0", write: vanish, copies: 4, took: 20 * time.Second},
		"other host stops": {hosts: 30, size: 100_000, faulty: "3", write: vanish, copies: 2, took: 20 * time.Second},
		"corrupt host":     {hosts: 30, size: 100_000, faulty: "3", write: corrupt, copies: 2, took: chunkTime},
		"all corrupt":      {hosts: 30, size: 100_000, faulty: "*", write: corrupt, copies: 30, took: 30 * chunkTime},
		"slow hosts":       {hosts: 6, size: 100_000, faulty: "*", write: trickle, copies: 2, took: 2 * time.Minute},
		"firewall":         {hosts: 30, size: 100_000, faulty: "*", copies: 30, took: chunkTime + 4*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t, c.hosts, c.size)
				n.fault = func(host string, conn net.Conn) net.Conn {
					switch {
					case c.faulty != host && c.faulty != "*":
						return conn
					case c.write == nil:
						return nil
					}
					return faultyConn{conn, c.write}
				}

				start := time.Now()
				copies := n.download()

				// A host waits some milliseconds for a file's lock if a peer is reading as it commits the file.
				took := time.Since(start).Truncate(time.Second)
				if copies > c.copies || took > c.took {
					t.Errorf("the scheduler sent %v copies in %v, want at most %v in %v", copies, took, c.copies, c.took)
				}
			})
		})
	}
}

func TestDownload_TicketIsRequired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 2, 1000)
		n.download()

		named, err := n.programs.Read(&delivery.Read{ID: n.file.ID, Ticket: "mine"})
		if err != nil || named.Source == nil {
			t.Fatalf("got %+v, %v, want a peer", named, err)
		}

		for ticket, want := range map[string]bool{named.Source.Ticket: true, "mine": false, "": false} {
			reply := n.peers[named.Source.Address].Answer(t.Context(), &delivery.Read{ID: n.file.ID, Ticket: ticket})
			if _, served := reply.(*delivery.ReadReply); served != want {
				t.Errorf("ticket %q: served is %v, want %v", ticket, served, want)
			}
		}

		<-time.After(2 * treeLifetime)
		if reply, err := n.programs.Read(&delivery.Read{ID: n.file.ID, Ticket: "late"}); err != nil || reply.Source != nil {
			t.Errorf("got %+v, %v, want no peer from an old download", reply, err)
		}
	})
}

func TestDownload_SuccessorsServeEnvironment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 2, 1000)
		n.programs.addEnvironment(&delivery.Offer{Program: "environment"}, []delivery.Executable{n.file}, new(environment.Manifest))
		n.download()

		// Both workers are replaced by processes that know nothing of the download.
		successor := n.fetcher("0")
		successor.Peers = &delivery.Peers{Address: func(context.Context) string { return "successor" }}
		successor.Announce(t.Context(), "environment", []string{n.file.ID})
		n.peers = map[string]*delivery.Peers{"0": {}, "1": {}, "successor": successor.Peers}

		late := n.fetcher("late")
		late.Peers = &delivery.Peers{Dial: n.dial, Address: func(context.Context) string { return "" }}
		late.Call = func(ctx context.Context, request wire.Msg, reply wire.Body) error {
			err := n.call(ctx, request, reply)
			if len(reply.(*delivery.ReadReply).Data) > 0 {
				t.Error("the scheduler sent the file again")
			}
			return err
		}

		file, err := late.OpenData(t.Context(), n.file)
		if err != nil {
			t.Fatal(err)
		}
		file.Close()
	})
}
