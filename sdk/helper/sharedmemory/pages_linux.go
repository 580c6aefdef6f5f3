//go:build amd64 || arm64

package sharedmemory

import (
	"math/bits"
	"os"
	"runtime"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The garbage collector manages only Go memory, so shared memory is mapped over a Go
// allocation: a slice that contains no pointers. The collector tracks references to these
// pages but never reads, writes or moves them. A finalizer restores ordinary memory
// before the runtime reuses them.

// smallest is the minimum size of shared memory. Go allocates slices this large on
// dedicated pages.
const smallest = 64 << 10

// maxSize returns the machine's total memory. Reserving more than this for a peer's file
// would crash the process.
var maxSize = sync.OnceValue(func() int64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit)
})

// roundUp returns the segment size for n bytes.
func roundUp(n int) int { return roundUpToPages(n, os.Getpagesize()) }

// roundUpToPages rounds n up to a multiple of the page size, since mapping a file that ends
// mid-page would also replace the memory after it. There are up to four size classes per
// power of two, so that segments can be reused for values of similar size.
func roundUpToPages(n, page int) int {
	n = max(n, smallest)
	step := max(page, 1<<(bits.Len(uint(n-1))-3))
	return (n + step - 1) / step * step
}

// newPages returns uninitialized pages of Go memory. It avoids make, which would zero
// previously used memory and so fault it in just before a file replaces it.
func newPages(size int) []byte { return alignedMemory(size, uintptr(os.Getpagesize())) }

// alignedMemory returns page-aligned Go memory.
func alignedMemory(size int, page uintptr) []byte {
	var memory strings.Builder // the only way to allocate without zeroing
	memory.Grow(size + int(page))
	memory.WriteByte(0)
	b := unsafe.Slice(unsafe.StringData(memory.String()), size+int(page))
	skipped := -addressOf(b) & (page - 1)
	return b[skipped:][:size:size]
}

func addressOf(b []byte) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(b))) }

// onUnreachable arranges for f to be called once pages is unreachable.
func onUnreachable(pages []byte, f func(pages []byte)) {
	size := len(pages)
	runtime.SetFinalizer(unsafe.SliceData(pages), func(first *byte) { f(unsafe.Slice(first, size)) })
}

// lost holds pages that could not be restored to ordinary memory. They are kept forever
// so that the runtime never reuses them.
var lost [][]byte

// restorePages restores pages to ordinary Go memory. The caller must hold the pool's lock.
func restorePages(pages []byte) {
	if mapOver(pages, -1, unix.PROT_READ|unix.PROT_WRITE) != nil {
		lost = append(lost, pages)
	}
}
