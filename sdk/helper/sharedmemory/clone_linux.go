//go:build amd64 || arm64

package sharedmemory

import (
	"bytes"
	"runtime"

	"golang.org/x/sys/unix"
)

// Clone returns a copy of b that the caller may modify. If b is read-only shared memory,
// the kernel copies each page when it is first written. Reading copies nothing.
//
// The copy is not shared memory: its contents may differ from the file that backs it, so
// [Open] refuses it, and it is copied again if it is sent.
func Clone(b []byte) []byte { return clone(b, false) }

// Take is like Clone, for memory that will not be written through b again. It also avoids
// copying memory from [Allocate].
func Take(b []byte) []byte { return clone(b, true) }

func clone(b []byte, isFinal bool) []byte {
	if len(b) >= smallest {
		if private := process.mapCopyOnWrite(b, isFinal); private != nil {
			return private
		}
	}
	return bytes.Clone(b)
}

// mapCopyOnWrite returns nil if b has to be copied instead.
func (p *pool) mapCopyOnWrite(b []byte, isFinal bool) []byte {
	defer runtime.KeepAlive(b)

	p.mu.Lock()
	defer p.mu.Unlock()

	source := p.findShared(addressOf(b))
	if source == nil || p.count >= maxSegments() {
		return nil
	}

	// Pages that have not been copied yet would show later writes to the source.
	if source.writable && !isFinal {
		return nil
	}

	file, err := source.openForReader() // its lock keeps the owner from reusing the segment
	if err != nil {
		return nil
	}

	skipped := bytesBefore(b)
	offset := int(addressOf(b)-source.start) - skipped
	s := &segment{file: file, size: roundUp(skipped + len(b)), external: true, private: true}
	s.pages = p.takePages(s.size)
	if mapPrivately(s.pages[:skipped+len(b)], file, offset) != nil {
		restorePages(s.pages)
		_ = unix.Close(file)
		return nil
	}

	if source.reported.mapped > 0 { // otherwise the file is on disk
		s.report(usage{mapped: int64(s.size)})
	}

	p.count++
	return p.use(s)[skipped:][:len(b):len(b)]
}

// findShared returns the segment that contains address, or nil if there is none or it was made by Clone.
func (p *pool) findShared(address uintptr) *segment {
	i, found := p.find(address)
	if !found || p.inUse[i].private {
		return nil
	}
	return p.inUse[i]
}
