package install

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/helper/progress"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Intervals between progress messages.
const (
	terminalInterval = time.Second
	lineInterval     = 10 * time.Second
)

// report prints what and then reports progress until end is called. On a terminal it
// updates one line in place; otherwise it prints a line periodically.
func (g *Getter) report(what string, status func() string) (end func()) {
	terminal := progress.New(g.Messages, time.Now()).IsTerminal()
	_, _ = fmt.Fprintln(g.Messages, what)

	interval := lineInterval
	if terminal {
		interval = terminalInterval
	}

	stop := make(chan struct{})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)

		ticker := time.NewTicker(interval)
		defer ticker.Stop()

		for {
			select {
			case <-stop:
				if terminal {
					_, _ = fmt.Fprint(textutil.RawWriter(g.Messages), "\r\x1b[K")
				}
				return
			case <-ticker.C:
			}

			if terminal {
				_, _ = textutil.SafeFprintf(textutil.RawWriter(g.Messages), "\r\x1b[K  %s", status())
			} else {
				_, _ = fmt.Fprintf(g.Messages, "  %s\n", status())
			}
		}
	}()

	return func() {
		close(stop)
		<-stopped
	}
}
