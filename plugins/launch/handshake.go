package launch

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/go-plugin"

	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// maxHandshake is the maximum length in bytes of a handshake line, which may contain a
// certificate.
const maxHandshake = 64 << 10

// Limits on the output kept from before the handshake.
const (
	maxEarlyLines      = 8   // most recent lines kept for the error message
	maxEarlyLineLength = 500 // bytes kept per line
)

// ownHandshake matches the start of this program's own handshake.
var ownHandshake = lazyregexp.New(fmt.Sprintf(`%d\|%d\|(unix|tcp)\|`, plugin.CoreProtocolVersion,
	pluginhandshake.Bootstrap))

// startupOutput reads a process's stdout up to the handshake. Two kinds of process may
// print before it: a program that re-executes itself as a worker, whose main may do other
// work first, and a user-chosen interpreter, which loads its environment at startup. For
// any other plugin, early output is an error and is quoted in the message.
type startupOutput struct {
	mayPrint bool
	print    func(lines []string) // receives the lines before the handshake; may be nil

	mu        sync.Mutex
	lines     []string      // lines before the handshake, oldest first
	handshake handshakeLine // zero until it has been read
}

// forward copies the handshake from in to out and closes out. It then discards the
// remaining input so that the process does not block on a full pipe.
func (o *startupOutput) forward(in io.Reader, out *io.PipeWriter) {
	r := bufio.NewReaderSize(in, 4<<10)
	for {
		line, err := readLine(r)
		before, handshake := o.split(line)
		if len(before) > 0 {
			o.keep(before)
		}
		if len(handshake) > 0 {
			_, _ = io.WriteString(out, o.read(string(handshake)))
			break
		}
		if err != nil {
			break
		}
	}

	_ = out.Close()
	_, _ = io.Copy(io.Discard, r)
}

// split separates a line into the output before the handshake and the handshake itself.
// For external plugins, the first line is always treated as the handshake, and go-plugin
// reports any problem with it.
func (o *startupOutput) split(line []byte) (before, handshake []byte) {
	match := ownHandshake().FindIndex(line)
	switch {
	case match != nil && o.mayPrint:
		return line[:match[0]], line[match[0]:]
	case o.mayPrint:
		return line, nil
	case match == nil:
		return line, line
	}
	return nil, line
}

// read stores the handshake and returns it for go-plugin. The certificate is removed,
// since [handshakeCredentials] handles it.
func (o *startupOutput) read(handshake string) string {
	line, err := pluginhandshake.ParseLine(handshake)
	if err != nil { // go-plugin reports the error
		return handshake
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	o.handshake = handshakeLine(line)
	line.Certificate = nil
	return line.String() + "\n"
}

// readLine returns the next line, including its terminator. For a very long line, it
// returns only the tail, at least maxHandshake bytes.
func readLine(r *bufio.Reader) ([]byte, error) {
	var line []byte
	for {
		part, err := r.ReadSlice('\n')
		if len(line) > 2*maxHandshake {
			line = append(line[:0], line[len(line)-maxHandshake:]...)
		}

		line = append(line, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
}

func (o *startupOutput) keep(line []byte) {
	text := strings.TrimRight(string(line), "\r\n")
	if o.print != nil {
		o.print([]string{text})
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	if len(o.lines) == maxEarlyLines {
		o.lines = slices.Delete(o.lines, 0, 1)
	}
	o.lines = append(o.lines, text[:min(len(text), maxEarlyLineLength)])
}

// line returns the handshake, or the zero value if there was none.
func (o *startupOutput) line() handshakeLine {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.handshake
}

// handshakeLine adds version checking to a parsed handshake.
type handshakeLine pluginhandshake.Line

// checkVersion returns an error if the handshake uses a version that this gdask does not
// support.
func (l handshakeLine) checkVersion() error {
	versions := []struct {
		name string
		got  string
		want int
	}{
		{name: "the go-plugin protocol", got: l.Core, want: plugin.CoreProtocolVersion},
		{name: "the handshake", got: l.Version, want: pluginhandshake.Bootstrap},
	}

	for _, v := range versions {
		if v.got == "" || v.got == strconv.Itoa(v.want) {
			continue
		}

		update := "the plugin"
		if isNewer(v.got, strconv.Itoa(v.want)) {
			update = "gdask or use an older version of the plugin"
		}

		text := fmt.Sprintf("plugin supports only version %s of %s, but this gdask (%s) requires version %d; update %s",
			v.got, v.name, buildid.Release(), v.want, update)
		return &versionError{text}
	}

	return nil
}

// early returns the output printed before the handshake.
func (o *startupOutput) early() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.lines)
}
