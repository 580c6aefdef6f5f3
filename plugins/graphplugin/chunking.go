package graphplugin

import (
	"fmt"
	"iter"
	"slices"

	"github.com/gdask/gdask/sdk/helper/bounded"
	graphv1 "github.com/gdask/gdask/sdk/proto/gdask/graph/v1"
)

const (
	// partBytes is the size of the parts that large messages are split into. gRPC holds
	// several copies of each part in memory and accepts at most 4 MiB by default. Smaller
	// parts are slower.
	partBytes = 2 << 20

	// maxPart is the largest accepted part, in bytes. Parts can exceed partBytes because
	// only frames are split, not annotations or keys.
	maxPart = 256 << 20

	// maxRemaining is an upper bound on frame size, larger than any machine's memory.
	maxRemaining = 1 << 46
)

// cut splits frames into parts. It yields each part with the number of bytes of its last
// frame that continue in the next part. There is always at least one part.
func cut(frames [][]byte) iter.Seq2[[][]byte, uint64] {
	return func(yield func([][]byte, uint64) bool) {
		var part [][]byte
		room := partBytes
		for _, f := range frames {
			for len(f) > room {
				if !yield(append(part, f[:room]), uint64(len(f)-room)) {
					return
				}
				part = nil
				f = f[room:]
				room = partBytes
			}

			part = append(part, f)
			room -= min(room, len(f)+8) // 8 bytes is an upper bound on the frame header
		}

		yield(part, 0)
	}
}

// joiner reassembles parts.
type joiner struct {
	frames    [][]byte
	remaining uint64 // bytes missing from the last frame
}

// add appends the next part, whose last frame is missing rest bytes.
func (j *joiner) add(part [][]byte, rest uint64) error {
	for _, f := range part {
		if j.remaining == 0 {
			j.frames = append(j.frames, f)
			continue
		}
		if uint64(len(f)) > j.remaining {
			return fmt.Errorf("invalid message part: got a %d-byte continuation frame, but only %d bytes remain",
				len(f), j.remaining)
		}

		last := &j.frames[len(j.frames)-1]
		*last = bounded.Grow(*last, len(f), int64(len(*last))+int64(j.remaining))
		*last = append(*last, f...)
		j.remaining -= uint64(len(f))
	}

	if j.remaining == 0 && rest > 0 && rest <= maxRemaining && len(j.frames) > 0 {
		j.remaining = rest
		last := &j.frames[len(j.frames)-1]
		*last = slices.Clip(*last) // its spare capacity may belong to another frame
	}

	if j.remaining != rest {
		return fmt.Errorf("invalid message part: announces %d remaining bytes of its last frame, expected %d",
			rest, j.remaining)
	}

	return nil
}

// taskJoiner reassembles a graph's tasks.
type taskJoiner struct {
	tasks []*graphv1.Task
	spec  joiner // run spec of the last task
}

func (j *taskJoiner) add(part *graphv1.ReadResponse) error {
	for i, t := range part.Tasks {
		rest := uint64(0)
		if i == len(part.Tasks)-1 {
			rest = part.Rest
		}

		if j.spec.remaining == 0 {
			j.tasks = append(j.tasks, t)
			if rest == 0 {
				continue
			}
			j.spec = joiner{}
		}

		if err := j.spec.add(t.RunSpec, rest); err != nil {
			return err
		}
		j.tasks[len(j.tasks)-1].RunSpec = j.spec.frames
	}

	return nil
}

// partsByCall holds the parts received so far for incomplete messages.
type partsByCall map[callID]*joiner

// callID identifies a call by its number and the side that made it.
type callID struct {
	number     int64
	isResponse bool
}

// add returns the complete message if m is its last part, and nil otherwise.
func (p *partsByCall) add(m *graphv1.SchedulerMessage) (*graphv1.SchedulerMessage, error) {
	id := callID{number: m.Call, isResponse: m.Answer}
	partial := (*p)[id]
	if partial == nil {
		if m.Rest == 0 {
			return m, nil
		}

		if *p == nil {
			*p = partsByCall{}
		}
		partial = new(joiner)
		(*p)[id] = partial
	}

	if err := partial.add(m.Frames, m.Rest); err != nil || m.Rest > 0 {
		return nil, err
	}

	delete(*p, id)
	m.Frames = partial.frames
	return m, nil
}
