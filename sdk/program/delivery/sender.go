package delivery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/program"
)

// Sender delivers a client's programs to the scheduler.
type Sender struct {
	Call   Call
	Client string // client ID
	Store  program.StoreOptions

	// Report receives messages for the user, about slow uploads and rejected programs.
	Report func(text string)

	mu       sync.Mutex
	sending  map[string]bool // keyed by program ID
	reported string          // the last error reported
}

// Answer responds to the scheduler's request for a program. It returns once the scheduler
// has everything it needs, or immediately if another call is already sending the same
// program.
func (s *Sender) Answer(ctx context.Context, id string) {
	if !s.begin(id) {
		return
	}
	defer s.end(id)

	if err := s.offer(ctx, id, false); err != nil && ctx.Err() == nil {
		s.reportOnce(err.Error())
	}
}

// reportOnce reports an error unless it repeats the previous one, as happens when many
// workers hit the same problem.
func (s *Sender) reportOnce(text string) {
	s.mu.Lock()
	repeated := s.reported == text
	s.reported = text
	s.mu.Unlock()

	if !repeated {
		s.Report(text)
	}
}

// Leave delivers a program that tasks will still need after this client closes.
func (s *Sender) Leave(ctx context.Context, id string) error { return s.offer(ctx, id, true) }

// SendBaseEnvironment delivers a Python environment that has been packed into the sender's store,
// as the one that the cluster's workers start with. The scheduler keeps it even while no client or
// task uses it. Client may be empty.
func (s *Sender) SendBaseEnvironment(ctx context.Context, id string) error {
	store, err := program.OpenStore(s.Store)
	if err != nil {
		return err
	}
	manifest, err := store.Source(id)
	if err != nil {
		return err
	}

	// The scheduler asks for the manifest, then for the layers, and then for nothing.
	offer := &Offer{Client: s.Client, Program: id, ManifestSize: manifest.Size, Base: true}
	for range 2 + maxAttempts {
		reply, err := s.sendOffer(ctx, offer)
		switch {
		case err != nil:
			return err
		case len(reply.Missing) == 0:
			return nil
		}

		for _, missing := range reply.Missing {
			source, err := store.Source(missing)
			if err == nil {
				err = s.upload(ctx, source, reply.Ticket, Raw)
			}
			if err != nil {
				return fmt.Errorf("upload environment %.12s to scheduler: %w", id, err)
			}
		}
	}

	return fmt.Errorf("the scheduler keeps evicting parts of environment %.12s; increase programs.store-size", id)
}

func (s *Sender) begin(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.sending[id] {
		return false
	}

	if s.sending == nil {
		s.sending = make(map[string]bool)
	}

	s.sending[id] = true
	return true
}

func (s *Sender) end(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sending, id)
}

// offer lists this process's executables for a program and delivers the ones that the
// scheduler is missing.
func (s *Sender) offer(ctx context.Context, id string, leaving bool) error {
	sources, err := program.Sources(id)
	if err != nil {
		return err
	}

	o := &Offer{Client: s.Client, Program: id, Leaving: leaving}
	for _, x := range sources {
		o.Executables = append(o.Executables, Executable{ID: x.ID, Name: x.Name, OS: x.OS, Arch: x.Arch, Size: x.Size})
	}

	reply, err := s.sendOffer(ctx, o)
	if err != nil || len(reply.Missing) == 0 {
		return err
	}

	copied := s.copyToStore(ctx, reply, sources)
	if copied {
		// Repeating the offer tells the scheduler to look in the store again.
		if reply, err = s.sendOffer(ctx, o); err != nil {
			return err
		}
	}

	for _, missing := range reply.Missing {
		source := find(sources, missing)
		if source == nil {
			continue
		}
		if err := s.upload(ctx, source, reply.Ticket, ""); err != nil {
			return fmt.Errorf("upload program %s to scheduler: %w", source.Name, err)
		}
	}

	return nil
}

func find(sources []*program.Source, id string) *program.Source {
	i := slices.IndexFunc(sources, func(source *program.Source) bool { return source.ID == id })
	if i < 0 {
		return nil
	}
	return sources[i]
}

// sendOffer sends a copy of o and returns the reply.
func (s *Sender) sendOffer(ctx context.Context, o *Offer) (*OfferReply, error) {
	m := *o // sending a message transfers its ownership
	reply := new(OfferReply)
	err := s.Call.retryWhileUnreachable(ctx, &m, reply)
	return reply, err
}

// copyToStore copies the missing executables into this user's store if the scheduler
// shares it, and reports whether it succeeded.
func (s *Sender) copyToStore(ctx context.Context, reply *OfferReply, sources []*program.Source) bool {
	store, err := program.OpenStore(s.Store)
	if err != nil || store.ID() != reply.Store { // fall back to uploading
		return false
	}

	for _, missing := range reply.Missing {
		source := find(sources, missing)
		if source == nil {
			continue
		}
		if err := store.Add(ctx, source); err != nil {
			return false
		}
	}
	return true
}

// reportAfter is the delay before the first progress report of an upload, and the
// interval between reports.
const reportAfter = 3 * time.Second

// upload sends an executable in chunks. The scheduler chooses each offset, so several
// clients can cooperate on the same program and an interrupted upload can resume.
func (s *Sender) upload(ctx context.Context, source *program.Source, ticket, encoding string) error {
	content, err := source.Open()
	if err != nil {
		return err
	}
	defer func() { _ = content.Close() }()

	// The first request has no data. It only asks where to start.
	var offset int64
	var data []byte
	lastReport := time.Now()

	for {
		request := &Upload{ID: source.ID, Ticket: ticket, Offset: offset, Data: data, Encoding: encoding}
		reply := new(UploadReply)
		if err := s.Call.retryWhileUnreachable(ctx, request, reply); err != nil {
			return err
		}
		if reply.Done {
			return nil
		}

		offset = reply.Next
		if offset < 0 || offset >= source.Size {
			return fmt.Errorf("scheduler requested invalid offset %d of %d bytes", offset, source.Size)
		}

		if time.Since(lastReport) > reportAfter {
			lastReport = time.Now()
			s.Report(fmt.Sprintf("uploading program %s to the scheduler: %s of %s",
				source.Name, units.FormatBytes(offset), units.FormatBytes(source.Size)))
		}

		if _, err = content.Seek(offset, io.SeekStart); err != nil {
			return err
		}

		chunk := make([]byte, min(PieceSize, source.Size-offset)) // a sent message owns its data
		n, err := io.ReadFull(content, chunk)
		if n == 0 || (err != nil && !errors.Is(err, io.ErrUnexpectedEOF)) {
			return fmt.Errorf("read executable: %w", err)
		}

		data = chunk[:n]
		if encoding != Raw {
			data = Compress(data)
		}
	}
}
