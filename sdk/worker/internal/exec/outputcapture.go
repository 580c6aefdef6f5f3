package exec

import (
	"bytes"
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/wire"
)

const captureLimit = wire.KeptOutput

// A capture keeps the start and the end of an output stream, and flushes the bytes between them.
// It flushes a chunk as soon as that begins to leave the end, so closing never has to wait.
type capture struct {
	flush   func(offset int64, chunk []byte) // may block; optional
	writing sync.Mutex                       // keeps the chunks in order, without blocking readers

	mu      sync.Mutex
	data    []byte // the first kept bytes, followed by at least the last kept bytes
	size    int64  // bytes written
	flushed int64  // bytes passed to flush
	closed  bool   // data belongs to an outcome, so further writes are dropped
}

// Write implements io.Writer.
func (c *capture) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()

	for part := range slices.Chunk(p, captureLimit) {
		offset, chunk := c.add(part)
		if chunk != nil && c.flush != nil {
			c.flush(offset, chunk)
		}
	}
	return len(p), nil
}

// add appends up to captureLimit bytes, and returns the chunk to flush, if any.
func (c *capture) add(part []byte) (offset int64, chunk []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return 0, nil
	}

	if len(c.data)+len(part) > 3*captureLimit { // the slack amortizes the copy
		c.trim()
	}
	c.data = append(c.data, part...)
	c.size += int64(len(part))

	offset = captureLimit + c.flushed
	unflushed := int(c.size - offset)
	if unflushed <= captureLimit {
		return 0, nil
	}

	c.flushed += captureLimit
	return offset, bytes.Clone(c.data[len(c.data)-unflushed:][:captureLimit])
}

func (c *capture) trim() {
	if len(c.data) > 2*captureLimit {
		c.data = append(c.data[:captureLimit], c.data[len(c.data)-captureLimit:]...)
	}
}

// writeLine writes text, starting on a new line and ending with one newline.
func (c *capture) writeLine(text []byte) {
	c.mu.Lock()
	midLine := len(c.data) > 0 && c.data[len(c.data)-1] != '\n'
	c.mu.Unlock()

	if midLine {
		_, _ = c.Write([]byte{'\n'})
	}

	_, _ = c.Write(bytes.TrimRight(text, "\n"))
	_, _ = c.Write([]byte{'\n'})
}

func (c *capture) isEmpty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size == 0
}

func (c *capture) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.data = nil
	c.size = 0
	c.flushed = 0
}

// since returns the first contiguous bytes that are kept at or after offset.
func (c *capture) since(offset int64) wire.OutputChunk {
	c.mu.Lock()
	defer c.mu.Unlock()

	offset = max(offset, 0)

	switch dropped := c.size - int64(len(c.data)); {
	case offset >= c.size:
		return wire.OutputChunk{Offset: offset}
	case dropped == 0:
		return wire.OutputChunk{Offset: offset, Data: bytes.Clone(c.data[offset:])}
	case offset < captureLimit:
		return wire.OutputChunk{Offset: offset, Data: bytes.Clone(c.data[offset:captureLimit])}
	default:
		offset = max(offset, captureLimit+dropped)
		return wire.OutputChunk{Offset: offset, Data: bytes.Clone(c.data[offset-dropped:])}
	}
}

func (c *capture) close() wire.CapturedOutput {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.trim()
	return wire.CapturedOutput{Data: c.data, Size: c.size}
}
