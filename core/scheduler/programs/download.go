package programs

import (
	"fmt"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/program/delivery"
)

// Read returns a chunk of an executable to a worker, or names a peer from which to get the rest.
func (p *Programs) Read(m *delivery.Read) (*delivery.ReadReply, error) {
	read, err := p.readerOf(m.ID)
	if err != nil {
		return nil, err
	}

	source, checksums := p.trees.assign(m, read)
	if source != nil {
		if source.Checksums, err = checksums(); err != nil {
			return nil, err
		}
		return &delivery.ReadReply{Source: source}, nil
	}

	if m.Raw {
		data, err := read(m.Offset, delivery.PieceSize)
		return &delivery.ReadReply{Data: data}, err
	}

	data, err := p.pieces.get(pieceKey{executable: m.ID, offset: m.Offset}, func() ([]byte, error) {
		return read(m.Offset, delivery.PieceSize)
	})
	if err != nil {
		return nil, err
	}
	return &delivery.ReadReply{Data: data}, nil
}

// Have adds a host that has an environment to the sources of its files.
func (p *Programs) Have(m *delivery.Have) {
	for _, x := range p.filesOf(m.Environment) {
		p.trees.addSource(x.ID, m.Peer, m.Ticket)
	}
}

// A Reader returns up to size bytes of an executable, starting at offset.
type Reader = func(offset int64, size int) ([]byte, error)

// AddPlugin lets jobs download a worker plugin. The plugin belongs to the operator, so
// the limits on clients' programs do not apply, and tasks cannot name it as their program.
func (p *Programs) AddPlugin(id string, read Reader) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.plugins[id] = read
}

// readerOf returns the reader of a plugin, or of an accepted program's executable.
func (p *Programs) readerOf(id string) (Reader, error) {
	p.mu.Lock()
	read := p.plugins[id]
	p.mu.Unlock()

	if read != nil {
		return read, nil
	}
	if !p.mayRead(id) {
		return nil, fmt.Errorf("program %.12s has not been accepted by the scheduler", id)
	}

	store, err := p.openStore()
	if err != nil {
		return nil, err
	}
	return func(offset int64, size int) ([]byte, error) { return store.ReadAt(id, offset, size) }, nil
}

// mayRead reports whether an executable belongs to an accepted program.
func (p *Programs) mayRead(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, e := range p.entries {
		for _, x := range e.executables {
			if x.ID == id {
				return true
			}
		}
	}
	return false
}

// pieceCache briefly caches compressed chunks of executables, because many workers
// request a new program at the same time. Each chunk is read and compressed only once.
type pieceCache struct {
	mu     sync.Mutex
	pieces map[pieceKey]func() ([]byte, error)
	order  []pieceKey  // oldest first
	idle   *time.Timer // clears the cache
}

type pieceKey struct {
	executable string
	offset     int64
}

const (
	// maxPieces is the cache's capacity in chunks of about 2 MiB each.
	maxPieces = 16

	// cacheTimeout is the idle time after which the cache is cleared.
	cacheTimeout = time.Minute
)

// get returns a compressed chunk, calling read on a cache miss.
func (c *pieceCache) get(name pieceKey, read func() ([]byte, error)) ([]byte, error) {
	c.mu.Lock()
	piece := c.pieces[name]
	if piece == nil {
		piece = sync.OnceValues(func() ([]byte, error) {
			b, err := read()
			if err != nil {
				return nil, err
			}
			return delivery.Compress(b), nil
		})
		c.add(name, piece)
	}
	c.mu.Unlock()

	data, err := piece()
	if err != nil { // let the next request retry
		c.mu.Lock()
		delete(c.pieces, name)
		c.mu.Unlock()
	}
	return data, err
}

func (c *pieceCache) add(name pieceKey, piece func() ([]byte, error)) {
	if c.pieces == nil {
		c.pieces = make(map[pieceKey]func() ([]byte, error))
		c.idle = time.AfterFunc(cacheTimeout, c.clear)
	}

	c.idle.Reset(cacheTimeout)
	if len(c.order) == maxPieces {
		delete(c.pieces, c.order[0])
		c.order = c.order[1:]
	}

	c.pieces[name] = piece
	c.order = append(c.order, name)
}

// clear empties the cache.
func (c *pieceCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.idle != nil {
		c.idle.Stop()
	}

	c.pieces = nil
	c.order = nil
	c.idle = nil
}
