package programs

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
)

// upload is a pending or in-progress upload of an executable. Several clients may send it
// concurrently.
type upload struct {
	executable delivery.Executable
	data       bool            // the file is part of an environment
	tickets    map[string]bool // tickets that authorize the upload
	lastPiece  time.Time       // time of the last chunk, or of the authorization

	mu     sync.Mutex      // held while writing a chunk
	writer *program.Writer // nil until the first chunk
	done   bool            // the executable is in the store
	idle   *time.Timer     // discards a stalled upload
}

const (
	// idleTimeout is how long an upload may stall before it is abandoned. Until then,
	// clients can resume it on another connection.
	idleTimeout = 2 * time.Minute

	// storeTimeout limits the wait for another process that is storing the same executable.
	storeTimeout = time.Minute
)

// allowUpload returns a ticket that authorizes a client to upload x. If ticket is
// non-empty, that existing ticket is extended to cover x.
func (p *Programs) allowUpload(x delivery.Executable, ticket string, data bool) string {
	p.mu.Lock()
	defer p.mu.Unlock()

	u := p.uploads[x.ID]
	if u == nil {
		u = &upload{executable: x, data: data, tickets: make(map[string]bool)}
		id := x.ID
		u.idle = time.AfterFunc(idleTimeout, func() { p.closeUpload(id, nil) })
		p.uploads[id] = u
	}

	if ticket == "" {
		ticket = rand.Text()
	}

	u.tickets[ticket] = true
	u.lastPiece = time.Now()
	u.idle.Reset(idleTimeout)
	return ticket
}

// Upload receives a chunk of an executable.
func (p *Programs) Upload(ctx context.Context, m *delivery.Upload) (*delivery.UploadReply, error) {
	u := p.findUpload(m)
	if u == nil {
		store, err := p.openStore()
		if err == nil && store.Has(m.ID) {
			p.save(ctx, m.ID)
			return &delivery.UploadReply{Done: true}, nil // another client finished first
		}
		return nil, errors.Join(errors.New("unexpected executable upload; offer the program to the scheduler again"), err)
	}

	piece, err := m.Piece()
	if err != nil {
		return nil, err
	}

	reply, err := u.write(ctx, p, m.Offset, piece)
	if err == nil && reply.Done && u.data {
		p.holdAll(ctx, []delivery.Executable{u.executable})
	}
	if err != nil || reply.Done {
		p.closeUpload(m.ID, err)
		p.save(ctx, m.ID)
	}
	return reply, err
}

// findUpload returns the upload that a chunk belongs to, or nil if the sender is not authorized.
func (p *Programs) findUpload(m *delivery.Upload) *upload {
	p.mu.Lock()
	defer p.mu.Unlock()

	u := p.uploads[m.ID]
	if u == nil {
		return nil
	}

	// Compare with every ticket, so that the timing does not depend on which one matches.
	allowed := false
	for t := range u.tickets {
		allowed = hmac.Equal([]byte(t), []byte(m.Ticket)) || allowed
	}

	if !allowed {
		return nil
	}

	u.lastPiece = time.Now()
	for _, other := range p.uploads { // the layers of an environment wait for their turn
		if other == u || other.tickets[m.Ticket] {
			other.idle.Reset(idleTimeout)
		}
	}
	return u
}

// write writes a chunk if it is at the expected offset, and replies with the next offset.
func (u *upload) write(ctx context.Context, p *Programs, offset int64, piece []byte) (*delivery.UploadReply, error) {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.done { // another client just finished it
		return &delivery.UploadReply{Done: true}, nil
	}

	if u.writer == nil {
		store, err := p.openStore()
		if err != nil {
			return nil, err
		}

		if u.data {
			store = store.ForData()
		}

		ctx, cancel := context.WithTimeout(ctx, storeTimeout)
		defer cancel()

		u.writer, err = store.Create(ctx, u.executable.ID, u.executable.Size)
		if err != nil {
			return nil, fmt.Errorf("failed to store program on the scheduler: %w", err)
		}
		if u.writer == nil {
			return &delivery.UploadReply{Done: true}, nil
		}
	}

	if offset == u.writer.Written() {
		if _, err := u.writer.Write(piece); err != nil {
			return nil, fmt.Errorf("failed to store program on the scheduler: %w", err)
		}
	}

	if u.writer.Written() < u.executable.Size {
		return &delivery.UploadReply{Next: u.writer.Written()}, nil
	}
	if err := u.writer.Commit(ctx); err != nil {
		return nil, err
	}

	u.done = true
	return &delivery.UploadReply{Done: true}, nil
}

// closeUpload closes an executable's upload, if any, and wakes the waiting workers.
// Incomplete data is discarded. If failure is non-nil, the waiting workers receive it as
// their error.
func (p *Programs) closeUpload(id string, failure error) {
	p.mu.Lock()
	u := p.uploads[id]
	delete(p.uploads, id)
	for _, e := range p.entries {
		if failure != nil && slices.ContainsFunc(e.executables, func(x delivery.Executable) bool { return x.ID == id }) {
			e.failure = failure
			e.failedAt = time.Now()
		}
	}

	p.changed.Notify()
	p.mu.Unlock()

	if u == nil {
		return
	}

	u.idle.Stop()

	u.mu.Lock()
	defer u.mu.Unlock()

	if u.writer != nil {
		if err := u.writer.Close(); err != nil {
			p.log.Warn("failed to remove incomplete program", "program", u.executable.Name, "error", err)
		}
	}
}

// Close discards all incomplete uploads. No other method may be called afterward.
func (p *Programs) Close() {
	p.pieces.clear()
	p.trees.clear()

	p.mu.Lock()
	ids := slices.Collect(maps.Keys(p.uploads))
	for _, f := range p.held {
		_ = f.Close() // only read
	}
	p.mu.Unlock()

	for _, id := range ids {
		p.closeUpload(id, nil)
	}
}
