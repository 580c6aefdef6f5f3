package wire

import (
	"bytes"
	"slices"
	"time"
	"unsafe"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// SharesMemory reports whether large frames are passed to the peer through shared memory.
func (c *Conn) SharesMemory() bool { return c.writer != nil && c.writer.shared.canShare() }

// PauseSharing disables shared memory for one minute. Call it when the peer has too many
// open files; see [ErrFilesLost].
func (c *Conn) PauseSharing() {
	c.writer.shared.pausedUntil.Store(time.Now().Add(sharingCooldown).UnixNano())
}

// Share returns the value with its large frames in shared memory, so that they need not
// be copied for each local peer. ok is false if there are no large frames or shared
// memory is unavailable.
func (o Opaque) Share() (shared Opaque, ok bool) {
	frames := slices.Clone(o.Frames) // the original slice may have other readers
	totalBytes := int(o.Nbytes())
	for i, f := range frames {
		if len(f) < MinShared {
			continue
		}

		if !isShared(f) {
			var err error
			if frames[i], err = sharedmemory.CopyPart(f, totalBytes); err != nil {
				return o, false
			}
		}
		ok = true
	}

	if ok {
		o.Frames = frames
	}
	return o, ok
}

// CopyFrame returns a copy of frame, in shared memory if it is large. A frame that is
// already in shared memory is returned as is, since it is immutable once sent.
func CopyFrame(frame []byte) []byte {
	if isShared(frame) {
		return frame
	}

	if len(frame) >= MinShared {
		if shared, err := sharedmemory.Copy(frame); err == nil {
			return shared
		}
	}
	return bytes.Clone(frame)
}

// CloneFrames returns the value with frames that the caller may modify without affecting o.
func (o Opaque) CloneFrames() Opaque {
	o.Frames = slices.Clone(o.Frames)
	for i, f := range o.Frames {
		o.Frames[i] = sharedmemory.Clone(f)
	}
	return o
}

// Unshare is like CloneFrames, for a value that nothing else in this process uses. It only
// replaces the frames that are in shared memory.
func (o Opaque) Unshare() Opaque {
	o.Frames = slices.Clone(o.Frames)
	for i, f := range o.Frames {
		if isShared(f) {
			o.Frames[i] = sharedmemory.Take(f)
		}
	}
	return o
}

func isShared(frame []byte) bool {
	return sharedmemory.Contains(uintptr(unsafe.Pointer(unsafe.SliceData(frame))))
}
