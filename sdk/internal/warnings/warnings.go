// Package warnings shows warnings from code that has no logger, such as the encoding of values.
package warnings

import (
	"fmt"
	"os"
	"sync"
)

var senders sync.Map // keys are *func(string) error

// Forward offers warnings to send until stop is called. Workers send them to clients, since users
// rarely see a remote worker's stderr.
func Forward(send func(line string) error) (stop func()) {
	senders.Store(&send, nil)
	return func() { senders.Delete(&send) }
}

// Print forwards line once, or else writes it to stderr.
func Print(line string) {
	for key := range senders.Range {
		send := *key.(*func(string) error)
		if send(line) == nil {
			return
		}
	}
	Show(line)
}

var shown sync.Map // keys are lines

// Show writes line to stderr, unless it has done so before. A client uses it for its own arguments, since
// a forwarded warning may not come back before the program exits.
func Show(line string) {
	if _, isRepeated := shown.LoadOrStore(line, true); !isRepeated {
		_, _ = fmt.Fprintln(os.Stderr, line)
	}
}

// WasShown reports whether this process has written line to stderr.
func WasShown(line string) bool {
	_, ok := shown.Load(line)
	return ok
}
