package wire

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// The checksum of a GetDataReply follows it as a separate message, so that both sides can compute it while the bytes
// are in transit.

// ErrChecksum is returned when the values that a peer sent were damaged on the way.
var ErrChecksum = errors.New("checksum mismatch")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// uncheckedBytes is the length of the region size that starts a message. Some transports do not preserve it.
const uncheckedBytes = 8

// usesChecksums reports whether c leads to a gdask peer on another host.
func (c *Conn) usesChecksums() bool {
	if c.ByReference() || c.writer.peer != readsAll {
		return false
	}

	local, localIsTCP := c.nc.LocalAddr().(*net.TCPAddr)
	remote, remoteIsTCP := c.nc.RemoteAddr().(*net.TCPAddr)
	return c.relayed || (localIsTCP && remoteIsTCP && !local.IP.Equal(remote.IP))
}

// finishWithChecksum is like finish, but also sends the message's checksum.
func (c *Conn) finishWithChecksum(b []byte, err error) error {
	var sum uint32
	err = c.finishWith(b, err, func() error {
		summed := make(chan error, 1)
		go func() {
			summed <- sharedmemory.CatchReadError(func() error { // a spilled value is a mapped file
				sum = c.writer.checksum()
				return nil
			})
		}()

		flushErr := c.writer.flush(c.nc, c.writeTimeout)
		return cmp.Or(<-summed, flushErr)
	})
	if err != nil {
		return err
	}

	return c.finish(msgp.AppendUint32(c.writer.begin(), sum), nil)
}

// checksum returns the checksum of the completed message.
func (w *frameWriter) checksum() (sum uint32) {
	from := uncheckedBytes
	for i, f := range w.large {
		sum = crc32.Update(sum, castagnoli, w.out[from:w.cuts[i]])
		sum = crc32.Update(sum, castagnoli, f)
		from = w.cuts[i]
	}
	return crc32.Update(sum, castagnoli, w.out[from:])
}

// summingReader computes the checksum of what it reads, while those bytes are still in the CPU's cache.
type summingReader struct {
	io.Reader
	skip int
	sum  uint32
}

func (r *summingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)

	skipped := min(r.skip, n)
	r.skip -= skipped
	r.sum = crc32.Update(r.sum, castagnoli, b[skipped:n])
	return n, err
}

// getData calls get_data, and verifies the response if it has a checksum.
func (c *Conn) getData(address string, req GetData, reply *GetDataReply) error {
	if !c.Peer().GDask { // Dask's workers reject unknown fields
		req.Generations = nil
	}

	req.Checksum = req.Checksum && c.usesChecksums()
	if !req.Checksum {
		return call(c, address, &req, reply)
	}

	received := &summingReader{Reader: c.reader.src, skip: uncheckedBytes}
	c.reader.src = received
	err := call(c, address, &req, reply)
	c.reader.src = received.Reader
	if err != nil || !reply.Checksum {
		return err
	}

	// The sum includes any bytes that were read beyond the response.
	ahead := append([]byte(nil), c.reader.buf[c.reader.r:c.reader.w]...)

	b, err := c.next()
	if err != nil {
		return fmt.Errorf("wire: checksum from %s: %w", address, err)
	}
	defer c.reader.release()

	sent, _, err := msgp.ReadUint32Bytes(b)
	if err != nil || crc32.Update(sent, castagnoli, ahead) != received.sum {
		return fmt.Errorf("wire: get_data from %s: %w; check the network and the memory of both hosts", address, ErrChecksum)
	}
	return nil
}
