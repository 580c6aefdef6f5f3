package wire

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"unique"
	"unsafe"

	"github.com/tinylib/msgp/msgp"
)

// decoder attaches bytes and frames to the Opaque fields of a message.
type decoder struct {
	frames              [][]byte // out-of-band frames
	first               int      // placeholder index of frames[0]
	reused              bool     // the next message overwrites frame 0, so retained data must be copied
	mayHavePlaceholders bool
	framesUsed          int  // number of frames claimed by placeholders so far
	inFrame             bool // the value itself arrived in a frame
	err                 error
	detachFunc          func(*Opaque) // d.detach, cached to avoid an allocation
}

func newDecoder() *decoder {
	d := &decoder{}
	d.detachFunc = d.detach
	return d
}

// startMessage resets d for a newly received message.
func (d *decoder) startMessage(frames [][]byte, reused bool) {
	d.frames = frames[1:]
	d.first = 1
	d.reused = reused
	d.mayHavePlaceholders = len(frames) > 1 || hasPlaceholder(frames[0])
	d.framesUsed = 0
	d.err = nil
}

// startValue resets d for a value, which may be all or part of a message.
func (d *decoder) startValue(o Opaque) {
	d.frames = o.Frames
	d.first = 0
	d.reused = false
	d.mayHavePlaceholders = len(o.Frames) > 0
	d.framesUsed = 0
	d.err = nil
}

func hasPlaceholder(b []byte) bool {
	return containsMark(b, serializedMark) || containsMark(b, pickledMark)
}

// containsMark first searches from the mark's capital letter. A search stops wherever its first byte occurs, and
// most field names contain an underscore.
func containsMark(b []byte, mark string) bool {
	return bytes.Contains(b, []byte(mark[len("__"):])) && bytes.Contains(b, []byte(mark))
}

// decode reads one value into v, which may be a Carrier.
func (d *decoder) decode(b []byte, v Body) ([]byte, error) {
	rest, err := v.UnmarshalMsg(b)
	if err != nil {
		return b, err
	}

	if c, ok := v.(Carrier); ok {
		c.EachOpaque(d.detachFunc)
		err = d.err
	}
	return rest, err
}

// detach makes o independent of the message that it was read from.
func (d *decoder) detach(o *Opaque) {
	if d.err != nil || len(o.Raw) == 0 {
		return
	}

	if d.mayHavePlaceholders {
		var bound bool
		bound, d.err = d.attachFrames(o)
		if bound || d.err != nil {
			return
		}
	}

	if d.reused {
		o.Raw = copyBytes(o.Raw)
	}
}

// attachFrames attaches the frames that o's placeholders refer to and reports whether
// there were any.
func (d *decoder) attachFrames(o *Opaque) (bool, error) {
	if i, mark, ok := onlyPlaceholder(o.Raw); ok {
		group, err := d.framesForPlaceholder(i)
		if err != nil {
			return false, err
		}
		if isFramed(group) && group[1] != nil { // a nil frame means that its file was lost
			return true, d.attachFramed(o, group)
		}

		o.Frames = append(make([][]byte, 0, len(group)), group...)
		if mark == serializedFirst {
			o.Raw = placeholders[:len(serializedFirst):len(serializedFirst)]
		} else {
			o.Raw = placeholders[len(serializedFirst):]
		}
		return true, nil
	}

	if !hasPlaceholder(o.Raw) {
		return false, nil
	}

	// The placeholders are nested in the value. Collect their frames, and renumber them from 0.
	var frames [][]byte
	raw, _, err := rebase(make([]byte, 0, len(o.Raw)), o.Raw, func(i int) (int, error) {
		group, err := d.framesForPlaceholder(i)
		index := len(frames)
		frames = append(frames, group...)
		return index, err
	}, 0)
	if err != nil || len(frames) == 0 {
		return false, err
	}

	o.Raw = raw
	o.Frames = frames
	return true, nil
}

// framesForPlaceholder returns a placeholder's header frame and sub-frames. It rejects
// frames that are shared between placeholders.
func (d *decoder) framesForPlaceholder(i int) ([][]byte, error) {
	group, err := placeholderFrames(d.frames, i-d.first)
	if err != nil {
		return nil, err
	}

	// Each frame must belong to a single placeholder. Otherwise a small message could
	// grow without bound when it is forwarded.
	d.framesUsed += len(group)
	if d.framesUsed > len(d.frames) {
		return nil, fmt.Errorf("wire: placeholders refer to %d frames, but the message has %d",
			d.framesUsed, len(d.frames))
	}
	return group, nil
}

const (
	serializedFirst = "\x81\xae" + serializedMark + "\x00"
	pickledFirst    = "\x81\xab" + pickledMark + "\x00"
)

// placeholders backs the Raw field of most values that are stored in frames. It is shared
// and must not be modified.
var placeholders = []byte(serializedFirst + pickledFirst)

// onlyPlaceholder reports whether b is a single placeholder, which is the common case.
func onlyPlaceholder(b []byte) (i int, mark string, ok bool) {
	// The lengths exclude the last byte, which is the frame index.
	const (
		serializedLen = len(serializedFirst) - 1
		pickledLen    = len(pickledFirst) - 1
	)

	switch {
	case len(b) > serializedLen && string(b[:serializedLen]) == serializedFirst[:serializedLen]:
		mark = serializedFirst
		b = b[serializedLen:]
	case len(b) > pickledLen && string(b[:pickledLen]) == pickledFirst[:pickledLen]:
		mark = pickledFirst
		b = b[pickledLen:]
	default:
		return 0, "", false
	}

	i, rest, err := msgp.ReadIntBytes(b)
	return i, mark, err == nil && len(rest) == 0
}

// placeholderFrames returns the header frame at index i and its sub-frames.
func placeholderFrames(frames [][]byte, i int) ([][]byte, error) {
	if i < 0 || i >= len(frames) {
		return nil, fmt.Errorf("wire: placeholder points to out-of-band frame %d of %d", i, len(frames))
	}

	n := 0.0
	if v := fieldOf(frames[i], "num-sub-frames"); v != nil {
		var err error
		if n, _, err = readNumber(v); err != nil {
			return nil, fmt.Errorf("wire: num-sub-frames of frame %d: %w", i, err)
		}
	}

	if !(n >= 0 && n <= float64(len(frames)-i-1)) {
		return nil, fmt.Errorf("wire: out-of-band frame %d declares %v sub-frames, but %d follow", i, n, len(frames)-i-1)
	}
	return frames[i : i+1+int(n)], nil
}

// copyBytes returns a copy of b. Common values share a single copy.
func copyBytes(b []byte) []byte {
	switch {
	case len(b) == 1: // nil, {}, small numbers
		return singleByteValues[b[0] : int(b[0])+1 : int(b[0])+1]
	case len(b) <= internBytes && b[0] == 0xc4 && bytes.HasSuffix(b, []byte(pickledClassEnd)):
		s := intern(b)
		return unsafe.Slice(unsafe.StringData(s), len(s)) // Opaque.Raw is never modified
	}
	return append(make([]byte, 0, len(b)), b...)
}

// pickledClassEnd tells the pickle of a result's class, which many tasks share, from the pickle of a small result.
const pickledClassEnd = "\x93\x94."

// singleByteValues holds every one-byte value.
var singleByteValues = func() []byte {
	b := make([]byte, 256)
	for i := range b {
		b[i] = byte(i)
	}
	return b
}()

// internBytes is the maximum length of an interned string. A PythonProgram fits.
const internBytes = 80

// recentlyInterned caches the results of unique.Make by a cheap hash, since each task repeats the same few strings.
var recentlyInterned [256]atomic.Value

// intern returns the canonical string for b. It copies b only the first time it sees the value.
func intern(b []byte) string {
	if len(b) == 0 {
		return ""
	}

	slot := &recentlyInterned[byte(len(b))+b[0]+8*b[len(b)-1]]
	handle, ok := slot.Load().(unique.Handle[string])
	if !ok || handle.Value() != string(b) {
		handle = unique.Make(unsafe.String(&b[0], len(b))) // Make clones the strings it retains
		slot.Store(handle)
	}
	return handle.Value()
}
