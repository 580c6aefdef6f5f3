package pluginsocket

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/security"
)

// Request operations.
const (
	opInfo    = "info"
	opResolve = "resolve"
	opHost    = "host"
	opDial    = "dial"
	opListen  = "listen"
	opUse     = "use"
)

// Request is a message from a client to the plugin.
type Request struct {
	// Operation is info, resolve, host, dial, listen or use.
	Operation string `json:"operation"`

	// Address is the address to dial, listen on or convert, without the scheme.
	Address string `json:"address,omitempty"`

	// TimeoutMs is the request timeout in milliseconds. 0 means no timeout.
	TimeoutMs int64 `json:"timeout_ms,omitempty"`

	// Role identifies the requesting cluster component. Security holds its certificates,
	// or is nil if it has none.
	Role     security.Role     `json:"role,omitempty"`
	Security *security.Options `json:"security,omitempty"`
}

// Answer is a response from the plugin.
type Answer struct {
	// Error describes why the request failed. It is nil on success.
	Error *Error `json:"error,omitempty"`

	// Address is the converted address, or the address that the plugin is listening on.
	Address string `json:"address,omitempty"`

	// Contact is the address that peers dial to reach a listener.
	Contact string `json:"contact,omitempty"`

	// Info is the response to an info request.
	Info *Info `json:"info,omitempty"`

	// Connection describes the connection whose file descriptor accompanies the response.
	Connection *Connection `json:"connection,omitempty"`
}

// Info describes a protocol.
type Info struct {
	Name string `json:"name"` // scheme
	Pid  int    `json:"pid"`  // PID of the plugin process

	// Encrypted is true if connections are protected from eavesdropping.
	Encrypted bool `json:"encrypted,omitempty"`

	// OwnAddresses is true if addresses are not host:port, so that the plugin must convert them.
	OwnAddresses bool `json:"own_addresses,omitempty"`
}

// Connection describes a connection whose file descriptor is sent.
type Connection struct {
	Network string `json:"network"` // such as "tcp"
	Local   string `json:"local"`   // address of this end
	Remote  string `json:"remote"`  // address of the other end

	// Relayed is true if the plugin copies the connection's bytes.
	Relayed bool `json:"relayed,omitempty"`

	// HalfClose is true if a relayed connection can still be read after this end shuts
	// down writing.
	HalfClose bool `json:"half_close,omitempty"`

	// PeerAuthenticated is true if the peer of a relayed connection has a cluster
	// certificate or is a local process of the same user.
	PeerAuthenticated bool `json:"peer_authenticated,omitempty"`
}

// Error is the wire form of an error.
type Error struct {
	Text string `json:"text"`

	// Errno is the system error number, such as ECONNREFUSED, or 0 if there is none.
	Errno int `json:"errno,omitempty"`

	// Timeout is true if the operation timed out.
	Timeout bool `json:"timeout,omitempty"`

	// Permanent is true if retrying would not help.
	Permanent bool `json:"permanent,omitempty"`

	// Address is set if the error is about an invalid address.
	Address *AddressError `json:"address,omitempty"`
}

// AddressError describes an invalid address and how to fix it.
type AddressError struct {
	Address string `json:"address"`
	Problem string `json:"problem"`
	Fix     string `json:"fix,omitempty"`
}

// newError converts err to its wire form.
func newError(err error) *Error {
	e := &Error{
		Text:    err.Error(),
		Timeout: errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded),
	}
	if address, ok := errors.AsType[*comm.AddressError](err); ok {
		e.Address = &AddressError{Address: address.Address, Problem: address.Problem, Fix: address.Fix}
		if address.Err != nil {
			e.Address.Problem += ": " + address.Err.Error()
		}
	}

	if _, ok := errors.AsType[*comm.FatalError](err); ok {
		e.Permanent = true
	}
	if number, ok := errors.AsType[syscall.Errno](err); ok {
		e.Errno = int(number)
	}
	return e
}

// received converts an error sent by the plugin back to a Go error.
func (e *Error) received() error {
	var err error = &pluginError{*e}
	switch {
	case e.Address != nil:
		return &comm.AddressError{Address: e.Address.Address, Problem: e.Address.Problem, Fix: e.Address.Fix}
	case e.Permanent:
		return &comm.FatalError{Err: err}
	}
	return err
}

// pluginError is an error from the plugin. errors.Is matches it against its original cause.
type pluginError struct{ sent Error }

func (e *pluginError) Error() string { return e.sent.Text }

// Timeout reports whether the operation timed out.
func (e *pluginError) Timeout() bool { return e.sent.Timeout }

// Temporary implements net.Error.
func (e *pluginError) Temporary() bool { return !e.sent.Permanent }

// Unwrap returns the underlying errors.
func (e *pluginError) Unwrap() (causes []error) {
	if e.sent.Errno != 0 {
		causes = append(causes, syscall.Errno(e.sent.Errno))
	}
	if e.sent.Timeout {
		causes = append(causes, context.DeadlineExceeded)
	}
	return causes
}

// maxMessage is the maximum message size in bytes. Certificates take only a few kilobytes.
const maxMessage = 1 << 20

// send sends a message. If descriptor is not negative, it is attached to the first byte.
func send(c *net.UnixConn, message any, descriptor int) error {
	text, err := json.Marshal(message)
	if err != nil {
		return err
	}
	if len(text) > maxMessage {
		return fmt.Errorf("message too large: %d bytes, the limit is %d", len(text), maxMessage)
	}

	data := binary.BigEndian.AppendUint32(nil, uint32(len(text)))
	data = append(data, text...)

	if descriptor >= 0 {
		n, _, err := c.WriteMsgUnix(data, rights(descriptor), nil)
		if err != nil {
			return err
		}

		data = data[n:]
		if len(data) == 0 { // skip the empty write, since the peer may have closed already
			return nil
		}
	}

	_, err = c.Write(data)
	return err
}

// lostError is returned for a message whose file descriptor was lost. Later messages are
// unaffected.
type lostError struct{ error }

// reader reads messages and their attached file descriptors.
type reader struct {
	conn        *net.UnixConn
	descriptors []int // received but not yet consumed
	control     []byte
	lost        error // set if a descriptor was not received
}

func newReader(c *net.UnixConn) *reader { return &reader{conn: c, control: make([]byte, 64)} }

// Read implements io.Reader.
func (r *reader) Read(b []byte) (int, error) {
	n, controlBytes, flags, _, err := r.conn.ReadMsgUnix(b, r.control)

	fds, lost := parseRights(r.control[:controlBytes], flags)
	if lost != nil || len(fds) > 0 {
		r.descriptors = append(r.descriptors, fds...)
		r.lost = lost
	}

	if err == nil && n == 0 && len(b) > 0 {
		return 0, io.EOF
	}
	return n, err
}

// receive reads the next message and returns its attached descriptor, or -1 if there is none.
func (r *reader) receive(message any) (descriptor int, err error) {
	var length [4]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return -1, err
	}

	n := binary.BigEndian.Uint32(length[:])
	if n > maxMessage {
		return -1, fmt.Errorf("message too large: %d bytes, the limit is %d", n, maxMessage)
	}

	text := make([]byte, n)
	if _, err := io.ReadFull(r, text); err != nil {
		return -1, err
	}
	if err := json.Unmarshal(text, message); err != nil {
		return -1, fmt.Errorf("invalid JSON message: %w", err)
	}

	if lost := r.lost; lost != nil {
		r.lost = nil
		r.dropDescriptors()
		return -1, &lostError{lost}
	}

	descriptor = -1
	if len(r.descriptors) > 0 {
		descriptor = r.descriptors[0]
		r.descriptors = r.descriptors[1:]
	}

	r.dropDescriptors() // a message carries at most one
	return descriptor, nil
}

func (r *reader) dropDescriptors() {
	for _, fd := range r.descriptors {
		closeDescriptor(fd)
	}
	r.descriptors = nil
}

// close closes the connection and any descriptors from a partially read message.
func (r *reader) close() error {
	r.dropDescriptors()
	return r.conn.Close()
}
