//go:build amd64 || arm64

package sharedmemory

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// fillStep is the number of bytes that Fill reads before each write. It is small enough
// for the data to stay in the CPU cache.
const fillStep = 512 << 10

var fillBuffers = sync.Pool{New: func() any { return new([fillStep]byte) }}

// Fill reads from r until b is full, like io.ReadFull. b may be any memory. If it is
// fresh memory from Allocate, Fill writes to the backing file, which is twice as fast as
// faulting in each page.
func Fill(b []byte, r io.Reader) error {
	file := -1
	offset := 0
	if len(b) >= smallest {
		file, offset = process.freshBackingFile(b)
	}
	if file < 0 {
		_, err := io.ReadFull(r, b)
		return err
	}

	defer runtime.KeepAlive(b) // prevent the file from being reused while we write

	buffer := fillBuffers.Get().(*[fillStep]byte)
	defer fillBuffers.Put(buffer)

	for len(b) > 0 {
		part := buffer[:min(len(b), fillStep)]
		if _, err := io.ReadFull(r, part); err != nil {
			return err
		}
		if err := writeAt(file, part, offset); err != nil {
			return err
		}

		countPages(b[:len(part)])
		b = b[len(part):]
		offset += len(part)
	}

	return nil
}

// freshBackingFile returns the file backing b and the offset of b within it, if the memory has
// never been used. Otherwise file is -1.
func (p *pool) freshBackingFile(b []byte) (file, offset int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	i, found := p.find(addressOf(b))
	if !found {
		return -1, 0
	}

	s := p.inUse[i]
	if !s.own() || s.sealed || !s.freeSince.IsZero() {
		return -1, 0
	}
	return s.file, int(addressOf(b) - s.start)
}

// countPages reads one byte of each page so that Linux counts the pages toward this
// process's memory. A read fault maps several pages at a time, whereas a write fault maps
// only one. Race detection is disabled because it would use more memory than the pages
// themselves.
//
//go:norace
func countPages(b []byte) {
	for i := 0; i < len(b); i += unix.Getpagesize() {
		runtime.KeepAlive(b[i])
	}
}

func writeAt(file int, b []byte, offset int) error {
	for len(b) > 0 {
		n, err := unix.Pwrite(file, b, int64(offset))
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("shared memory: %w", err)
		}
		n = max(n, 0)
		b = b[n:]
		offset += n
	}
	return nil
}
