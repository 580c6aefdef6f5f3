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
	_, _ = fmt.Fprintln(os.Stderr, line)
}
