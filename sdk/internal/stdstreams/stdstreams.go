// Package stdstreams captures what a program writes to its own os.Stdout and os.Stderr.
package stdstreams

import (
	"bufio"
	"errors"
	"io"
	"log" //nolint:depguard // captures what tasks log
	"os"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// A Redirection replaces one of the process's standard streams with a pipe. Everything
// written to the pipe is also copied to the original stream.
type Redirection struct {
	stream   **os.File
	original *os.File
	in       *os.File // write end of the pipe
	out      *process.OutputPipe
	reading  sync.WaitGroup
	handle   func(line string)
}

// maxLineBytes is the length at which long lines are split.
const maxLineBytes = 64 << 10

// redirections maps each pipe to its Redirection. Closed entries are kept, because other
// code may still refer to the pipe.
var redirections sync.Map

// Redirect replaces a stream, &os.Stdout or &os.Stderr, until Close is called. It calls
// handle for each line, including the newline. Lines longer than 64 KiB are split, except for
// JSON objects. Stderr includes the default output of packages log and slog, for which handle
// is called concurrently.
//
//nolint:forbidigo // captures what tasks log
func Redirect(stream **os.File, handle func(line string)) (*Redirection, error) {
	out, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	r := &Redirection{stream: stream, original: *stream, in: in, out: process.NewOutputPipe(out), handle: handle}
	redirections.Store(in, r)
	*stream = in

	// Package log holds the original stream. It bypasses the pipe, or log.Fatal would exit
	// before its message is copied.
	if stream == &os.Stderr && log.Writer() == r.original {
		log.SetOutput(r)
	}

	r.reading.Go(func() {
		lines := bufio.NewReaderSize(r.out, maxLineBytes)
		for {
			line, err := textutil.ReadLine(lines)
			if len(line) > 0 {
				_, _ = r.Write(line) // there is nowhere to report an error
			}
			if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
				_ = out.Close()
				return
			}
		}
	})

	return r, nil
}

// Write copies a line to the original stream and handles it. Lines are copied whole, because
// stdout, stderr and the worker's log share that stream.
func (r *Redirection) Write(line []byte) (int, error) {
	n, err := r.original.Write(line)
	r.handle(string(line))
	return n, err
}

// Close restores the original stream and waits until all lines have been handled.
//
//nolint:forbidigo // restores the output of package log
func (r *Redirection) Close() {
	if *r.stream == r.in { // the program may have replaced it again
		*r.stream = r.original
	}
	if log.Writer() == r {
		log.SetOutput(r.original)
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
