package programs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
)

const twoPieces = delivery.PieceSize + 1000

func TestFetch_ReachesWorkers(t *testing.T) {
	c := newCluster(t, options.Programs{})
	c.addClient("without")
	c.addClient("with")

	content, id := provide(t, twoPieces)
	for _, store := range []string{"worker-1", "worker-2", "scheduler"} { // the last one shares the scheduler's machine
		if got, err := c.open(store, id); err != nil || got != content {
			t.Errorf("%s: got %d bytes, %v", store, len(got), err)
		}
	}

	list := c.programs.List()
	if len(list) != 1 || list[0].ID != id || list[0].Size != int64(len(content)) || !list[0].Stored ||
		list[0].Platforms[0] != "any" || len(list[0].Clients) == 0 || list[0].Workers[0] != "tcp://worker" {
		t.Errorf("the list is %+v", list)
	}
}

func TestUpload_SharedStore(t *testing.T) {
	c := newCluster(t, options.Programs{})
	x := c.addClient("a")
	x.Store.Directory = c.path("scheduler")

	call := x.Call
	x.Call = func(ctx context.Context, request wire.Msg, reply wire.Body) error {
		if _, sent := request.(*delivery.Upload); sent {
			t.Error("the program was sent")
		}
		return call(ctx, request, reply)
	}

	content, id := provide(t, twoPieces)
	if got, err := c.open("worker", id); err != nil || got != content {
		t.Errorf("got %d bytes, %v", len(got), err)
	}
}

func TestUpload_Resumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options.Programs{})
		x := c.addClient("a")
		ctx, end := context.WithCancel(t.Context())
		call := x.Call
		pieces := 0
		x.Call = func(ctx context.Context, request wire.Msg, reply wire.Body) error {
			if u, ok := request.(*delivery.Upload); ok && len(u.Data) > 0 {
				pieces++
				switch pieces {
				case 2:
					return errors.New("the connection is lost for a moment")
				case 4:
					end() // the client exits and another takes over
					return ctx.Err()
				}
			}
			return call(ctx, request, reply)
		}

		content, id := provide(t, 3*delivery.PieceSize)
		if err := x.Leave(ctx, id); !errors.Is(err, context.Canceled) {
			t.Fatalf("the error is %v", err)
		}

		if err := x.Leave(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		if pieces != 5 { // two were lost
			t.Errorf("%d pieces were sent, want 5", pieces)
		}

		c.clients = nil // the client has left
		if got, err := c.open("worker", id); err != nil || got != content {
			t.Errorf("got %d bytes, %v", len(got), err)
		}
	})
}

func TestUpload_ReportsSlowProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options.Programs{})
		x := c.addClient("a")
		call := x.Call
		x.Call = func(ctx context.Context, request wire.Msg, reply wire.Body) error {
			if _, ok := request.(*delivery.Upload); ok {
				<-time.After(2 * time.Second)
			}
			return call(ctx, request, reply)
		}

		_, id := provide(t, 3*delivery.PieceSize)
		if err := x.Leave(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		if len(x.reports) != 1 || !strings.Contains(x.reports[0], "to the scheduler: 4.00 MiB of 12.00 MiB") {
			t.Errorf("the reports are %q", x.reports)
		}
	})
}

func TestUpload_ConcurrentClients(t *testing.T) {
	c := newCluster(t, options.Programs{})
	content, id := provide(t, 4*delivery.PieceSize)
	var both sync.WaitGroup
	for _, name := range []string{"a", "b"} {
		x := c.addClient(name)
		x.Store.Directory = c.path(name)
		both.Go(func() {
			if err := x.Leave(t.Context(), id); err != nil {
				t.Error(err)
			}
		})
	}

	both.Wait()
	if got, err := c.open("worker", id); err != nil || got != content {
		t.Errorf("got %d bytes, %v", len(got), err)
	}
}

func TestFetch_UnavailableProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options.Programs{})
		id := strings.Repeat("ab", 32)
		start := time.Now()
		if _, err := c.open("worker", id); err == nil ||
			!strings.Contains(err.Error(), "no connected client has program abababababab") || time.Since(start) > 0 {
			t.Errorf("without clients, after %v: %v", time.Since(start), err)
		}

		c.addClient("a")
		if _, err := c.open("worker", id); err == nil || !strings.Contains(err.Error(), "no connected client") ||
			time.Since(start) > 0 {
			t.Errorf("after all clients have answered, after %v: %v", time.Since(start), err)
		}

		frozen := c.addClient("b")
		frozen.frozen.Store(true)
		if _, err := c.open("worker", id); err == nil || time.Since(start) > 2*responseTimeout {
			t.Errorf("with a frozen client, after %v: %v", time.Since(start), err)
		}
		if len(c.programs.entries) > 0 {
			t.Errorf("remembered: %v", c.programs.entries)
		}
	})
}

// A client whose tasks will outlive it asks which executables the workers need.
func TestFetch_SkippedForOwnProgram(t *testing.T) {
	c := newCluster(t, options.Programs{})
	x := c.addClient("a")
	_, id := provide(t, 100)
	c.connected = 2 // all run this same program

	if err := x.Leave(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	if files, err := os.ReadDir(c.dir); err != nil || len(files) != 0 {
		t.Errorf("files were made: %v, %v", files, err)
	}

	c.workers = []string{runtime.GOOS + "/" + runtime.GOARCH}
	if err := x.Leave(t.Context(), id); err != nil || !c.programs.List()[0].Stored {
		t.Errorf("a worker of another program will not get it: %v", err)
	}
}

func TestFetch_ClientReconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options.Programs{})
		x := c.addClient("a")
		x.frozen.Store(true) // the request is lost
		content, id := provide(t, 100)
		time.AfterFunc(resendInterval/2, func() { x.frozen.Store(false) })
		if got, err := c.open("worker", id); err != nil || got != content {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

func TestFetch_LeavingWorkerFailsNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options.Programs{})
		c.addClient("a")
		content, id := provide(t, 100)

		c.beforeBroadcast = func(ctx context.Context) error {
			c.beforeBroadcast = nil
			<-ctx.Done()
			return ctx.Err()
		}

		ctx, leave := context.WithCancel(t.Context())
		var workers sync.WaitGroup
		workers.Go(func() {
			if _, err := c.fetcher("first").Open(ctx, id); !errors.Is(err, context.Canceled) {
				t.Errorf("the worker that left got %v", err)
			}
		})

		synctest.Wait()
		workers.Go(func() {
			if got, err := c.open("second", id); err != nil || got != content {
				t.Errorf("the other worker got %q, %v", got, err)
			}
		})

		synctest.Wait()
		leave()
		workers.Wait()
	})
}

func TestPrograms_BannedByConfig(t *testing.T) {
	c := newCluster(t, options.Programs{Senders: options.Nobody})
	c.addClient("a")
	_, id := provide(t, 100)
	if _, err := c.open("worker", id); err == nil || !strings.Contains(err.Error(), "programs.senders: nobody") {
		t.Errorf("got %v", err)
	}
}

func TestUpload_Hostile(t *testing.T) {
	c := newCluster(t, options.Programs{MaxSize: 1000})
	ctx := t.Context()
	_, id := provide(t, 100)
	_, large := provide(t, 1001)

	offer := func(x delivery.Executable) (*delivery.OfferReply, error) {
		return c.programs.Offer(ctx,
			"10.0.0.5", &delivery.Offer{Client: "a", Program: id, Executables: []delivery.Executable{x}, Leaving: true})
	}

	for _, c := range []struct {
		x    delivery.Executable
		want string
	}{
		{delivery.Executable{ID: id, Size: -1}, "size -1"},
		{delivery.Executable{ID: id, Size: 1 << 60}, "programs.max-size"},
		{delivery.Executable{ID: "../../x", Size: 100}, `ID "../../x"`},
		{delivery.Executable{ID: id, Name: "\x1b[2J", Size: 100}, `invalid program file name "\x1b[2J"`},
		{delivery.Executable{ID: large, Size: 1001}, "programs.max-size"},
	} {
		if _, err := offer(c.x); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: the error lacks %q: %v", c.x, c.want, err)
		}
	}

	reply, err := offer(delivery.Executable{ID: id, Name: "a", Size: 100})
	if err != nil || !slices.Equal(reply.Missing, []string{id}) {
		t.Fatalf("got %+v, %v", reply, err)
	}

	for name, u := range map[string]*delivery.Upload{
		"no ticket":             {ID: id},
		"wrong ticket":          {ID: id, Ticket: "guessed", Data: delivery.Compress([]byte("#!"))},
		"another executable":    {ID: large, Ticket: reply.Ticket},
		"no compressed data":    {ID: id, Ticket: reply.Ticket, Data: []byte{0xff, 0xff, 0xff, 0xff, 0x0f}},
		"more than one piece":   {ID: id, Ticket: reply.Ticket, Data: delivery.Compress(make([]byte, delivery.PieceSize+1))},
		"more than its size":    {ID: id, Ticket: reply.Ticket, Data: delivery.Compress(make([]byte, 101))},
		"content of other hash": {ID: id, Ticket: reply.Ticket, Data: delivery.Compress(make([]byte, 100))},
	} {
		if name == "content of other hash" || name == "more than its size" { // both abort the upload
			if reply, err = offer(delivery.Executable{ID: id, Name: "a", Size: 100}); err != nil {
				t.Fatal(err)
			}
			u.Ticket = reply.Ticket
		}
		if got, err := c.programs.Upload(ctx, u); err == nil {
			t.Errorf("%s: accepted: %+v", name, got)
		}
	}

	if _, err := c.programs.Read(&delivery.Read{ID: large}); err == nil {
		t.Error("a file was read that belongs to no accepted program")
	}

	files, err := os.ReadDir(c.path("scheduler"))
	if err != nil || len(files) != 1 { // only the store's ID file
		t.Errorf("left behind: %v, %v", files, err)
	}
}

func TestUpload_FailureFailsWaitingWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options.Programs{Store: program.StoreOptions{Size: 1000}})
		c.addClient("a")
		_, id := provide(t, 1001)
		start := time.Now()
		if _, err := c.open("worker", id); err == nil || !strings.Contains(err.Error(), "programs.store-size") ||
			time.Since(start) > 0 {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

func TestUpload_Abandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, options.Programs{})
		content, id := provide(t, twoPieces)
		reply, err := c.programs.Offer(t.Context(), "10.0.0.5", &delivery.Offer{
			Client:      "a",
			Program:     id,
			Executables: []delivery.Executable{{ID: id, Name: "a", Size: twoPieces}},
			Leaving:     true,
		})
		if err != nil {
			t.Fatal(err)
		}

		piece := delivery.Compress([]byte(content[:delivery.PieceSize]))
		if got, err := c.programs.Upload(t.Context(), &delivery.Upload{ID: id, Ticket: reply.Ticket, Data: piece}); err != nil || got.Next != delivery.PieceSize {
			t.Fatalf("got %+v, %v", got, err)
		}

		<-time.After(idleTimeout + time.Second)
		synctest.Wait()
		if files, err := os.ReadDir(c.path("scheduler")); err != nil || len(files) != 1 {
			t.Errorf("left behind: %v, %v", files, err)
		}
	})
}

func TestFetch_OtherPlatform(t *testing.T) {
	c := newCluster(t, options.Programs{})
	x := c.addClient("a")
	call := x.Call
	var platforms []string // platforms the client's program was built for
	x.Call = func(ctx context.Context, request wire.Msg, reply wire.Body) error {
		if o, ok := request.(*delivery.Offer); ok && len(o.Executables) > 0 {
			files := []delivery.Executable{o.Executables[0]}
			for _, p := range platforms {
				files[len(files)-1].OS, files[len(files)-1].Arch, _ = strings.Cut(p, "/")
				files = append(files, o.Executables[0])
			}
			o.Executables = files[:len(platforms)]
		}
		return call(ctx, request, reply)
	}

	content, id := provide(t, 100)
	platform := runtime.GOOS + "/" + runtime.GOARCH
	platforms = []string{"plan9/arm"}

	_, err := c.open("worker", id)
	for _, part := range []string{"worker tcp://worker runs on " + platform, "was built for plan9/arm;", "ClientOptions.Executables"} {
		if !strings.Contains(fmt.Sprint(err), part) {
			t.Errorf("the error lacks %q: %v", part, err)
		}
	}

	c.workers = []string{platform, "plan9/arm"}
	if _, err := c.open("worker", id); !errors.Is(err, delivery.ErrElsewhere) || !slices.Equal(c.used, platforms) {
		t.Errorf("with another worker: %v", err)
	}

	platforms = append(platforms, platform) // the client restarted with different options
	if got, err := c.open("worker", id); err != nil || got != content {
		t.Errorf("with an executable for the worker: %q, %v", got, err)
	}
}

func TestRemove(t *testing.T) {
	c := newCluster(t, options.Programs{})
	c.addClient("a")

	_, id := provide(t, 100)
	if _, err := c.open("worker", id); err != nil {
		t.Fatal(err)
	}

	for _, invalid := range []string{"", "abc", "other", id[:3], id + "0"} {
		if _, err := c.programs.Remove(invalid); err == nil || !strings.Contains(err.Error(), "gdask programs") {
			t.Errorf("%q: %v", invalid, err)
		}
	}
	if removed, err := c.programs.Remove(id[:12]); err != nil || removed.ID != id {
		t.Errorf("got %+v, %v", removed, err)
	}

	c.clients = nil
	if _, err := c.open("worker", id); err == nil {
		t.Error("the removed program still runs")
	}
	if files, err := os.ReadDir(c.path("scheduler")); err != nil || len(files) != 1 {
		t.Errorf("left behind: %v, %v", files, err)
	}
}
