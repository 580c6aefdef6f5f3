package delivery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/program"
)

// Fetcher downloads programs for a worker.
type Fetcher struct {
	Call   Call
	Worker string // worker address
	Store  program.StoreOptions
	Logger hclog.Logger
	Peers  *Peers // nil to download only from the scheduler
}

// ErrElsewhere is returned for a program that was built for other workers' platforms but
// not this one's. Its tasks should be rescheduled.
var ErrElsewhere = errors.New("program was built for the platforms of other workers, " +
	"but not for this worker's operating system and architecture")

// Open returns a program's executable, with the hash of the open file verified. It
// contacts the scheduler even if the program is already in the store, because only the
// scheduler knows whether the program is allowed to run. The caller must close the
// executable.
func (f *Fetcher) Open(ctx context.Context, id string) (*program.Executable, error) {
	for attempt := 1; ; attempt++ {
		found, err := f.find(ctx, id, false)
		if err != nil {
			return nil, err
		}

		executable, err := f.OpenFound(ctx, found)
		if err == nil {
			executable.Name = found.Name
			return executable, nil
		}

		if attempt == maxAttempts || ctx.Err() != nil {
			return nil, fmt.Errorf("fetch program %s: %w", found.Name, err)
		}
		f.Logger.Warn("failed to open program, fetching it again", "program", found.Name, "id", found.ID, "error", err)
	}
}

// maxAttempts is the number of attempts that Open makes. A program can be removed at any
// time, from the local store or the scheduler's.
const maxAttempts = 3

// FindPlugin asks which file to run for a worker class, retrying for the duration of
// timeout while the scheduler is unreachable. It returns nil if the scheduler does not
// start jobs of that class, or rejects the request, as Dask's does.
func (f *Fetcher) FindPlugin(ctx context.Context, class, version string, timeout time.Duration) (*Plugin, error) {
	request := &Find{
		Class:   class,
		Version: version,
		Worker:  f.Worker,
		OS:      runtime.GOOS,
		Arch:    runtime.GOARCH,
	}
	reply := new(FindReply)

	err := f.Call.retry(ctx, timeout, request, reply)
	if _, refused := errors.AsType[refusal](err); refused {
		f.Logger.Warn("scheduler does not provide plugins", "class", class, "error", err)
		return nil, nil
	}
	return reply.Plugin, err
}

// OpenFound opens an executable from this worker's store, downloading it if necessary.
// The caller must close it.
func (f *Fetcher) OpenFound(ctx context.Context, x Executable) (*program.Executable, error) {
	store, err := program.OpenStore(f.Store)
	if err != nil {
		return nil, err
	}

	e, err := store.Open(ctx, x.ID)
	if !errors.Is(err, program.ErrNotStored) {
		return e, err
	}

	start := time.Now()
	downloaded, err := f.download(ctx, store, x, false)
	if err != nil {
		return nil, err
	}
	if downloaded {
		f.Logger.Info("downloaded program",
			"program", x.Name, "id", x.ID, "bytes", x.Size, "took", time.Since(start))
	}
	return store.Open(ctx, x.ID)
}

// FindEnvironment waits until the scheduler has all of an environment, and describes its manifest.
func (f *Fetcher) FindEnvironment(ctx context.Context, id string) (Executable, error) {
	return f.find(ctx, id, true)
}

// OpenData is like OpenFound for an environment's manifest or layer.
func (f *Fetcher) OpenData(ctx context.Context, x Executable) (*os.File, error) {
	store, err := program.OpenStore(f.Store)
	if err != nil {
		return nil, err
	}
	store = store.ForData()

	for attempt := 1; ; attempt++ {
		downloaded, err := f.download(ctx, store, x, true)
		if err != nil {
			return nil, err
		}
		if downloaded { // it has just been verified
			return store.Hold(ctx, x.ID, x.Size)
		}

		e, err := store.Open(ctx, x.ID)
		if err == nil {
			return e.File, nil
		}
		if !errors.Is(err, program.ErrNotStored) || attempt == maxAttempts {
			return nil, err
		}
	}
}

// find waits until the scheduler has the program.
func (f *Fetcher) find(ctx context.Context, id string, environment bool) (Executable, error) {
	for {
		request := &Find{Program: id, Worker: f.Worker, OS: runtime.GOOS, Arch: runtime.GOARCH, Environment: environment}
		reply := new(FindReply)
		if err := f.Call.retryWhileUnreachable(ctx, request, reply); err != nil {
			return Executable{}, err
		}
		if reply.Elsewhere {
			return Executable{}, ErrElsewhere
		}
		if !reply.Pending {
			return reply.Executable, nil
		}
	}
}

// Announce tells the scheduler that this host serves the files of an environment that it has fetched.
// A worker that switches environments is replaced right after its download, and with this call its
// successor takes over the hosts that are still downloading.
func (f *Fetcher) Announce(ctx context.Context, environment string, files []string) {
	if f.Peers == nil {
		return
	}

	store, err := program.OpenStore(f.Store)
	address := f.Peers.Address(ctx)
	if err != nil || address == "" {
		return
	}

	ticket := f.Peers.add(&share{store: store}, files...)

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	_ = f.Call(ctx, &Have{Environment: environment, Peer: address, Ticket: ticket}, nil) // others have further sources
}
