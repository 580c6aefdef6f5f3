package values

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
)

// A Python worker does not refuse a request for a value that it cannot serialize. It
// sends a substitute that raises a TypeError when it is deserialized, either for the whole
// value or for an element of a collection. Storing that as a replica would let the
// scheduler drop the real value.

// UnpicklableError is the error for a value that its holder could not serialize.
type UnpicklableError struct{ text string }

func (e *UnpicklableError) Error() string { return e.text }

// Pickle implements wire.Pickler. The exception has the same class as in Dask.
func (e *UnpicklableError) Pickle() []byte { return pickle.Error("TypeError", e.text) }

// substituteMark is the header entry of a substitute, in msgpack.
var substituteMark = msgp.AppendString(msgp.AppendString(nil, "serializer"), "error")

// CheckReceived returns an *UnpicklableError if a peer sent a substitute instead of a value.
func CheckReceived(o wire.Opaque) error {
	if len(o.Frames) == 0 || !bytes.Contains(o.Frames[0], substituteMark) {
		return nil
	}

	header, err := readHeader(o.Frames[0])
	if err == nil && !hasSubstitute(header) { // an unreadable header still contains the mark
		return nil
	}
	return &UnpicklableError{cmp.Or(describeSubstitute(o.Frames[1:]), substituteText)}
}

// hasSubstitute reports whether a header describes a substitute or a collection with one.
func hasSubstitute(header any) bool {
	h, _ := header.(map[string]any)
	elements, _ := h["sub-headers"].([]any)
	return h["serializer"] == "error" || slices.ContainsFunc(elements, hasSubstitute)
}

// substituteText starts the first frame of a substitute. The next frame, if any, is a traceback.
const substituteText = "Could not serialize object"

// describeSubstitute returns the first substitute's message and the exception in its traceback.
func describeSubstitute(frames [][]byte) string {
	for i, f := range frames {
		if !bytes.HasPrefix(f, []byte(substituteText)) {
			continue
		}
		if i+1 == len(frames) || !bytes.HasPrefix(frames[i+1], []byte("Traceback")) || !utf8.Valid(frames[i+1]) {
			return string(f)
		}

		traceback := strings.TrimSpace(string(frames[i+1]))
		return string(f) + " (" + exceptionLine(traceback) + ")"
	}
	return ""
}

// exceptionLine returns the last line of a traceback, apart from the notes that pickle has added since Python 3.14.
func exceptionLine(traceback string) string {
	for {
		rest, last, ok := strings.CutLast(traceback, "\n")
		if !ok {
			return traceback
		}
		if !strings.HasPrefix(last, "when serializing ") {
			return last
		}
		traceback = rest
	}
}
