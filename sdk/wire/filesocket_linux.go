package wire

import (
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/rawcalls"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/security"
)

const (
	// maxFiles is the kernel's limit on the number of file descriptors in one message.
	maxFiles = 253

	// maxWaitingFiles limits the descriptors waiting to be claimed. It allows for two
	// messages, since one read can return the end of a message and the start of the next.
	maxWaitingFiles = 2 * maxFiles
)

// fileSocket is a Unix socket that can also pass file descriptors between processes of
// the same user.
type fileSocket struct {
	socket  *net.UnixConn
	control []byte // buffer for the descriptors of one read
	isRaw   bool   // small messages use reading and writing
	reading rawRead
	writing rawWrite

	mu       sync.Mutex
	received []int // descriptors in send order; lostFile marks a truncated message
	closed   bool
	failed   error // why descriptors are no longer accepted; data can still be read
}

const lostFile = -1

// newFileSocket returns nil if nc cannot pass file descriptors, or if the peer belongs to
// another user, who could exhaust this process's descriptors. It also returns nil if
// shared memory is unavailable, since descriptors are used for nothing else.
func newFileSocket(nc net.Conn) *fileSocket {
	socket, ok := nc.(*net.UnixConn)
	if !ok || !sharedmemory.CanShare() || !security.IsSameUser(nc) {
		return nil
	}

	raw, err := socket.SyscallConn()
	if err != nil { // already closed
		return nil
	}

	s := &fileSocket{socket: socket, control: make([]byte, unix.CmsgSpace(4*maxFiles)), isRaw: rawcalls.Enabled()}
	s.reading.raw = raw
	s.reading.try = s.reading.receive
	s.writing.raw = raw
	s.writing.try = s.writing.send
	return s
}

// Read implements io.Reader. It retains any descriptors that arrive with the data.
func (s *fileSocket) Read(b []byte) (int, error) {
	var n, controlBytes, flags int
	var err error
	if s.isRaw && len(b) > 0 && len(b) <= maxRawCall {
		n, controlBytes, flags, err = s.reading.run(b, s.control)
	} else {
		n, controlBytes, flags, _, err = s.socket.ReadMsgUnix(b, s.control)
	}

	messagesWritten.Load() // for the race detector

	truncated := flags&unix.MSG_CTRUNC != 0
	if controlBytes > 0 || truncated {
		keepErr := s.keep(s.control[:controlBytes], truncated)
		err = errors.Join(err, keepErr)
	}

	if errors.Is(err, io.EOF) {
		err = io.EOF // unwrapped, as other connections return it
	}
	return max(n, 0), err
}

// Write implements io.Writer. It is not safe for concurrent use.
func (s *fileSocket) Write(b []byte) (int, error) {
	if !s.isRaw || len(b) > maxRawCall {
		return s.socket.Write(b)
	}
	return s.writing.run(b)
}

// keep retains the descriptors in a control message. If incomplete is set, some were lost.
func (s *fileSocket) keep(control []byte, incomplete bool) error {
	messages, err := unix.ParseSocketControlMessage(control)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for i := range messages {
		files, err := unix.ParseUnixRights(&messages[i])
		if err != nil {
			return err
		}
		s.received = append(s.received, files...)
	}

	if incomplete {
		s.received = append(s.received, lostFile)
		lastLostFiles.Store(time.Now().UnixNano())
	}
	if len(s.received) > maxWaitingFiles {
		s.failed = errors.New("wire: peer sent file descriptors that do not belong to any message")
	}
	if s.failed != nil || s.closed {
		s.closeFilesLocked()
	}

	return s.failed
}

// take returns the n descriptors of the next message. The caller must close them. It
// returns ErrFilesLost if any were lost.
func (s *fileSocket) take(n int) ([]int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.failed != nil {
		return nil, s.failed
	}

	waiting := s.received[:min(n, len(s.received))]
	if lost := slices.Index(waiting, lostFile); lost >= 0 {
		closeFiles(s.received[:lost])
		s.received = append(s.received[:0], s.received[lost+1:]...)
		return nil, ErrFilesLost
	}

	if len(s.received) < n {
		return nil, errors.New("wire: message refers to shared memory, but its file descriptors are missing")
	}

	files := append([]int(nil), s.received[:n]...)
	s.received = append(s.received[:0], s.received[n:]...)
	return files, nil
}

// write writes a prefix of b, attaching files to the first byte. It returns the number of
// bytes written.
func (s *fileSocket) write(b []byte, files []int) (int, error) {
	n, _, err := s.socket.WriteMsgUnix(b, unix.UnixRights(files...), nil)
	return max(n, 0), err
}

// close closes any unclaimed descriptors.
func (s *fileSocket) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.closeFilesLocked()
}

func (s *fileSocket) closeFilesLocked() {
	closeFiles(s.received)
	s.received = nil
}

func closeFiles(files []int) {
	for _, f := range files {
		if f != lostFile {
			_ = syscall.Close(f) // never written to
		}
	}
}
