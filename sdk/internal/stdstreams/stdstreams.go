// Package stdstreams captures what a program writes to its own os.Stdout and os.Stderr.
package stdstreams

import (
	"bufio"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
)

// A Redirection replaces one of the process's standard streams with a pipe. Everything
// written to the pipe is also copied to the original stream.
type Redirection struct {
	stream   **os.File
	original *os.File
	in       *os.File // write end of the pipe
	out      *process.OutputPipe
	reading  sync.WaitGroup
}

// maxLineBytes is the length at which long lines are split.
const maxLineBytes = 64 << 10

// redirections maps each pipe to its Redirection. Closed entries are kept, because other
// code may still refer to the pipe.
var redirections sync.Map

// Redirect replaces a stream, &os.Stdout or &os.Stderr, until Close is called. It calls
// handle sequentially for each line, including the newline. Lines longer than 64 KiB are
// split.
func Redirect(stream **os.File, handle func(line string)) (*Redirection, error) {
	out, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	r := &Redirection{stream: stream, original: *stream, in: in, out: process.NewOutputPipe(out)}
	redirections.Store(in, r)
	*stream = in

	r.reading.Go(func() {
		lines := bufio.NewReaderSize(io.TeeReader(r.out, r.original), maxLineBytes)
		for {
			line, err := lines.ReadSlice('\n')
			if len(line) > 0 {
				handle(string(line))
			}
			if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
				_ = out.Close()
				return
			}
		}
	})

	return r, nil
}

// Close restores the original stream and waits until all lines have been handled.
func (r *Redirection) Close() {
	if *r.stream == r.in { // the program may have replaced it again
		*r.stream = r.original
	}
	_ = r.in.Close() // stops the reading goroutine
	r.reading.Wait()
}

// Original returns the original stream if w is redirected, and w otherwise. Code that
// prints captured output must write to the original, or the output would be captured
// again in an infinite loop.
func Original(w io.Writer) io.Writer {
	if f, ok := w.(*os.File); ok {
		if r, ok := redirections.Load(f); ok {
			return Original(r.(*Redirection).original) //nolint:forcetypeassert // the map only holds this type
		}
	}
	return w
}

// AwaitHandled waits up to limit for all lines already written to redirected streams to
// be handled.
func AwaitHandled(limit time.Duration) {
	redirections.Range(func(_, r any) bool {
		r.(*Redirection).out.AwaitRead(limit) //nolint:forcetypeassert // the map only holds this type
		return true
	})
}
