package operate

import (
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/status"
)

// Terminal escape sequences.
const (
	enterScreen = "\x1b[?1049h\x1b[?25l" // alternate screen, hidden cursor
	leaveScreen = "\x1b[?25h\x1b[?1049l"
	cursorHome  = "\x1b[H"
	clearLine   = "\x1b[K"
	clearBelow  = "\x1b[J"
)

func (p *Program) topCommand() *cobra.Command {
	q := Query{longRunning: true}
	return q.command(p, &cobra.Command{
		Use:   "top [ADDRESS]",
		Short: "Monitor a cluster live in the terminal",
		Long: "Show progress, findings, task prefixes, memory by worker, programs and recent events, refreshing every\n" +
			"second until you press q or Ctrl-C. Workers that need attention come first, and rows that do not fit\n" +
			"are counted. If the output is a file or pipe, print a single snapshot with all rows.",
	}, 0, 0, "", func(ctx context.Context, a gdask.Admin, _ []string) error {
		getStatus := func(ctx context.Context) (*status.Cluster, error) {
			ctx, cancel := context.WithTimeout(ctx, q.timeout)
			defer cancel()
			return a.Status(ctx)
		}
		if screen, ok := textutil.RawWriter(p.Out).(*os.File); ok && term.IsTerminal(int(screen.Fd())) {
			return follow(ctx, screen, getStatus)
		}

		s, err := getStatus(ctx)
		if err != nil {
			return err
		}

		_, err = io.WriteString(p.Out, topText(s, 0, 0))
		return err
	})
}

// follow redraws the cluster state every second until ctx is done or the user presses q.
func follow(ctx context.Context, screen *os.File, getStatus func(context.Context) (*status.Cluster, error)) error {
	ctx, quit := context.WithCancel(ctx)
	defer quit()

	if oldState, err := term.MakeRaw(int(os.Stdin.Fd())); err == nil {
		defer func() { _ = term.Restore(int(os.Stdin.Fd()), oldState) }()
		go awaitQuit(os.Stdin, quit) // runs until the process exits; terminal reads cannot be interrupted
	}

	_, _ = screen.WriteString(enterScreen)
	defer func() { _, _ = screen.WriteString(leaveScreen) }()

	tick := time.NewTicker(time.Second)
	defer tick.Stop()

	for {
		s, err := getStatus(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}

		width, height, _ := term.GetSize(int(screen.Fd())) // 0 if unknown
		text := strings.TrimSuffix(topText(s, max(width-1, 0), height), "\n")
		frame := cursorHome + strings.ReplaceAll(text, "\n", clearLine+"\r\n") + clearBelow
		if _, err := screen.WriteString(frame); err != nil {
			return err
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func awaitQuit(keys io.Reader, quit func()) {
	defer quit()

	const controlC, controlD = "\x03", "\x04"
	typed := make([]byte, 64)
	for {
		if n, err := keys.Read(typed); err != nil || bytes.ContainsAny(typed[:n], "qQ"+controlC+controlD) {
			return
		}
	}
}
