package logs

import (
	"io"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Continued starts the further lines of a log entry. hclog uses it for multi-line values.
const Continued = "  | "

// NewOutput is like [hclog.New] for a log that people read. hclog writes messages, logger
// names and field names verbatim, but here they cannot alter a terminal or forge an entry.
// o.Output must be set.
func NewOutput(o hclog.LoggerOptions) hclog.Logger {
	o.Output = entryWriter{textutil.NewSafeWriter(o.Output)}
	return hclog.New(&o)
}

// ToSink returns a logger that reports the given level and passes all entries to sink, which
// must filter them itself.
func ToSink(sink hclog.SinkAdapter, level hclog.Level) hclog.Logger {
	all := func(hclog.Level, string, ...any) bool { return true }
	logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: level, Exclude: all})
	logger.RegisterSink(sink)
	return logger
}

// entryWriter indents all lines of an entry but the first. hclog calls Write once per entry.
type entryWriter struct{ w io.Writer }

func (e entryWriter) Write(entry []byte) (int, error) {
	var b strings.Builder
	inFields := false // hclog indents the lines from the first multi-line value on
	for line := range strings.Lines(string(entry)) {
		if b.Len() > 0 {
			indented := strings.HasPrefix(line, "  ")
			inFields = indented && (inFields || strings.HasSuffix(line, "=\n"))
			if !inFields && !strings.HasPrefix(line, Continued) {
				b.WriteString(Continued)
			}
		}
		b.WriteString(line)
	}

	if _, err := io.WriteString(e.w, b.String()); err != nil {
		return 0, err
	}
	return len(entry), nil
}
