//go:build network && linux

package networktest

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/testing/testhosts"
)

// All processes append their events to one file, as lines of "KIND DETAIL". This orders the events
// without clocks, and lets the test steer tasks on hosts that the network no longer reaches.
const historyFile = testhosts.Shared + "/history"

const pollInterval = 250 * time.Millisecond

func record(kind, detail string) {
	file, err := os.OpenFile(historyFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		panic(err)
	}
	defer file.Close()

	if _, err := fmt.Fprintln(file, kind, detail); err != nil {
		panic(err)
	}
}

// recorded returns the details of the events of one kind, in order.
func recorded(kind string) []string {
	text, _ := os.ReadFile(historyFile) // missing until the first event

	var details []string
	for line := range strings.Lines(string(text)) {
		if detail, ok := strings.CutPrefix(line, kind+" "); ok && strings.HasSuffix(line, "\n") {
			details = append(details, strings.TrimSpace(detail))
		}
	}
	return details
}

func happened(kind string) bool { return len(recorded(kind)) > 0 }

func poll(ctx context.Context, condition func() bool) error {
	for !condition() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pollInterval):
		}
	}
	return nil
}
