package delivery

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/wire"
)

// Peers lets a process download files from other hosts, and serve its own downloads to them. All of a
// worker's fetchers share one. It is safe for concurrent use.
//
// A store also has the files of other clusters and of removed programs, and only the scheduler knows who
// may read what. Each download therefore gets a random ticket, which only the scheduler is told, and
// requests without it are refused.
type Peers struct {
	Dial wire.DialFunc // should not retry; see DialOnce
	Wire wire.Settings

	// Address returns the address of the server that passes [ReadOp] to Answer, or "" if there is none.
	Address func(ctx context.Context) string

	silent silentPeers

	mu     sync.Mutex
	shares map[shareKey]*share
	issued []issuedKey // oldest first
}

type shareKey struct{ id, ticket string }

type issuedKey struct {
	key shareKey
	at  time.Time
}

// ticketLifetime is the least time for which a ticket is valid. A peer whose ticket has been
// forgotten asks the scheduler for another source.
const ticketLifetime = time.Hour

// DialOnce returns a function that makes a single attempt to connect, since a peer that refuses has exited.
func DialOnce(transports *comm.Set) wire.DialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if err := transports.Check(address); err != nil {
			return nil, err
		}

		transport, rest, err := transports.Lookup(address)
		if err != nil {
			return nil, err
		}
		return transport.Dial(ctx, rest)
	}
}

// add serves files to those who present the returned ticket.
func (p *Peers) add(s *share, ids ...string) (ticket string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.shares == nil {
		p.shares = map[shareKey]*share{}
	}

	now := time.Now()
	for len(p.issued) > 0 && now.Sub(p.issued[0].at) > ticketLifetime {
		delete(p.shares, p.issued[0].key)
		p.issued = p.issued[1:]
	}

	ticket = rand.Text()
	for _, id := range ids {
		key := shareKey{id, ticket}
		p.shares[key] = s
		p.issued = append(p.issued, issuedKey{key: key, at: now})
	}
	return ticket
}

// Answer returns the response to the [Read] request of an authenticated peer.
func (p *Peers) Answer(ctx context.Context, request wire.Msg) any {
	reply, err := p.answer(ctx, request)
	if err != nil {
		return wire.FailureOf(err)
	}
	return reply
}

func (p *Peers) answer(ctx context.Context, request wire.Msg) (*ReadReply, error) {
	fields, err := wire.MapOf(request)
	if err != nil {
		return nil, err
	}

	m := new(Read)
	if err := wire.DecodeBody(fields, m); err != nil {
		return nil, err
	}

	p.mu.Lock()
	s := p.shares[shareKey{m.ID, m.Ticket}]
	p.mu.Unlock()

	if s == nil {
		return nil, fmt.Errorf("invalid ticket for program %.12s; request it from the scheduler", m.ID)
	}

	writer, arrived := s.await(ctx, m.Offset)
	if !arrived {
		return &ReadReply{Pending: true}, nil
	}

	chunk, err := s.read(writer, m)
	if err == nil && !m.Raw {
		chunk = Compress(chunk)
	}
	return &ReadReply{Data: chunk}, err
}

// share is a file that peers may read.
type share struct {
	store   *program.Store
	size    int64 // set if it is or was being downloaded
	changed wait.Notifier

	mu       sync.Mutex
	writer   *program.Writer // nil once the download has succeeded or failed
	verified int64           // bytes that may be read from writer
}

// update records the progress of the download.
func (s *share) update(writer *program.Writer, verified int64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.writer = writer
	s.verified = verified
	s.changed.Notify()
}

// pendingInterval is how long a peer is left without a response. It is well below stallTimeout.
const pendingInterval = 2 * time.Second

// await waits for the chunk at offset. It returns the writer that has it, or nil if the download is over.
func (s *share) await(ctx context.Context, offset int64) (writer *program.Writer, arrived bool) {
	ctx, cancel := context.WithTimeout(ctx, pendingInterval)
	defer cancel()

	for {
		s.mu.Lock()
		changed := s.changed.Next()
		writer = s.writer
		arrived = writer == nil || s.verified == s.size || offset <= s.verified-PieceSize
		s.mu.Unlock()

		if arrived {
			return writer, true
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return nil, false
		}
	}
}

// read returns a chunk that has arrived.
func (s *share) read(writer *program.Writer, m *Read) ([]byte, error) {
	if writer != nil && m.Offset >= 0 && m.Offset < s.size {
		chunk := make([]byte, min(PieceSize, s.size-m.Offset))
		if _, err := writer.ReadAt(chunk, m.Offset); err == nil { // otherwise it has just been committed
			return chunk, nil
		}
	}
	return s.store.ReadAt(m.ID, m.Offset, PieceSize)
}
