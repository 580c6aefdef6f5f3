//go:build !linux

package wire

import (
	"errors"
	"io"
	"net"
)

// fileSocket is a stub. Descriptors are only passed on Linux; see package sharedmemory.
type fileSocket struct{}

const maxFiles = 0

func newFileSocket(net.Conn) *fileSocket { return nil }

func (*fileSocket) Read([]byte) (int, error)         { return 0, errors.ErrUnsupported }
func (*fileSocket) Write([]byte) (int, error)        { return 0, errors.ErrUnsupported }
func (*fileSocket) take(int) ([]int, error)          { return nil, errors.ErrUnsupported }
func (*fileSocket) write([]byte, []int) (int, error) { return 0, errors.ErrUnsupported }
func (*fileSocket) close()                           {}

func withRawCalls(nc net.Conn) io.ReadWriter { return nc }

func closeFiles([]int) {}
