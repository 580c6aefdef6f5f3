package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// This file turns the error that ends a command into the text that the user sees.

// goTimeouts words the errors of Go's contexts for a user.
var goTimeouts = strings.NewReplacer(" (context deadline exceeded)", "", "context deadline exceeded", "timed out")

// ownNames matches what the command's errors would say about itself, or about the one cluster that it starts.
var ownNames = lazyregexp.New(`^(?:gdask: |client: )?((.*:\d+: )?cluster \S+ failed to start: )?`)

// errorText returns the escaped message of err.
func errorText(err error) string {
	if errors.Is(err, context.DeadlineExceeded) { // otherwise the same words are a quotation
		return goTimeouts.Replace(textutil.EscapeError(err))
	}
	return textutil.EscapeError(err)
}

// layOutOwnError lays out the error that ends a command. The Python package, which runs the hidden commands,
// chooses an exception's type by the cluster's part.
func layOutOwnError(message string, isHidden bool) string {
	found := ownNames().FindStringSubmatch(message)
	cluster, fileAndLine := found[1], found[2]
	rest := message[len(found[0]):]
	if isHidden {
		return cluster + textutil.LayOut(rest)
	}
	return textutil.LayOut(fileAndLine + rest)
}

// printedOutput remembers the end of what plugins and workers have printed on the command's stderr.
// An error quotes a failed process's last lines, since it may be read elsewhere, as in `gdask status`.
type printedOutput struct {
	mu   sync.Mutex
	tail []byte
}

// Write implements io.Writer.
func (p *printedOutput) Write(text []byte) (int, error) {
	const kept = 16 << 10

	p.mu.Lock()
	defer p.mu.Unlock()
	p.tail = append(p.tail, text...)
	p.tail = p.tail[max(len(p.tail)-kept, 0):]
	return len(text), nil
}

// recording returns a writer to stderr whose output p remembers.
func (p *printedOutput) recording(stderr io.Writer) io.Writer {
	return textutil.NewSafeWriter(io.MultiWriter(textutil.RawWriter(stderr), p))
}

var quotedOutput = lazyregexp.New(`; last output:((?:\n  .*)+)`)

// withoutRepeats removes each quotation of output from message if all of its lines have just been printed.
func (p *printedOutput) withoutRepeats(message string) string {
	p.mu.Lock()
	printed := string(p.tail)
	p.mu.Unlock()

	return quotedOutput().ReplaceAllStringFunc(message, func(quotation string) string {
		isNew := func(line string) bool { return !strings.Contains(printed, strings.TrimSpace(line)+"\n") }
		if slices.ContainsFunc(strings.Split(quotation, "\n")[1:], isNew) {
			return quotation
		}
		return "; its output is above"
	})
}
