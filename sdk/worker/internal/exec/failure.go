package exec

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A Describer is an error from another process, which adds that process's details to a failure.
type Describer interface {
	error
	Describe(f *state.Failure)
}

// NewFailure converts err to a Failure with a human-readable message and encodings for Go
// and Python clients.
func NewFailure(text string, err error) *state.Failure {
	f := &state.Failure{Text: text, Exception: wire.StringOpaque(text), KnownErrors: knownerrors.Encode(err)}
	if p, ok := errors.AsType[*task.PanicError](err); ok {
		f.TracebackText = p.Stack
	}

	if e, ok := errors.AsType[Describer](err); ok {
		e.Describe(f)
	}

	var pickler wire.Pickler
	if errors.As(err, &pickler) {
		f.Exception = wire.BytesOpaque(pickler.Pickle())
	}

	shortenFailure(f)
	return f
}

// maxErrorText is the maximum size in bytes of an error message sent to the scheduler and
// clients. A task failure report contains several copies of it.
const maxErrorText = 16 << 20

// shortenFailure truncates or drops fields that are too large for the scheduler.
func shortenFailure(f *state.Failure) {
	f.Text = shorten(f.Text)
	f.TracebackText = shorten(f.TracebackText)

	if f.Exception.Nbytes() > 2*maxErrorText { // a pickled exception cannot be truncated
		f.Exception = wire.StringOpaque(f.Text)
	}
	if f.Traceback.Nbytes() > 2*maxErrorText {
		f.Traceback = wire.Opaque{}
	}
	if len(f.KnownErrors) > 2*maxErrorText {
		f.KnownErrors = nil
	}
}

// truncationMarker matches the suffix that shorten adds.
var truncationMarker = lazyregexp.New(` \.\.\. \(([0-9.]+ [A-Za-z]*B) more\)`)

// maxWrapping is how much text may have been added around an already shortened message.
const maxWrapping = 64 << 10

// shorten truncates text and says how much is missing. A message from a program host is
// shortened both there and in the worker, so the count includes the earlier cut.
func shorten(text string) string {
	if len(text) <= maxErrorText {
		return text
	}

	end := maxErrorText
	for end > 0 && !utf8.RuneStart(text[end]) {
		end--
	}

	missing := int64(len(text) - end)
	from := maxErrorText - utf8.UTFMax
	if missing <= maxWrapping {
		tail := text[from:]
		if match := truncationMarker().FindStringSubmatchIndex(tail); match != nil {
			earlier, _ := units.ParseBytes(tail[match[2]:match[3]]) // 0 if it only looks like a size
			markLen := match[1] - match[0]
			end = min(end, from+match[0])
			missing = int64(len(text)-end-markLen) + earlier
		}
	}
	return fmt.Sprintf("%s ... (%s more)", text[:end], units.FormatBytes(missing))
}
