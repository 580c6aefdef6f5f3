package logs

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
)

// slogLevel converts a level. slog's levels are 4 apart, and hclog's are consecutive.
func slogLevel(level hclog.Level) slog.Level { return slog.Level(4 * (level - hclog.Info)) }

// FromSlog returns a logger that writes to l, and reports the lowest level that l enables now.
func FromSlog(l *slog.Logger) hclog.Logger {
	level := hclog.Trace
	for level < hclog.Error && !l.Enabled(context.Background(), slogLevel(level)) {
		level++
	}
	return ToSink(slogSink{l}, level)
}

type slogSink struct{ to *slog.Logger }

// Accept implements hclog.SinkAdapter. args is a copy.
func (s slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	for i, arg := range args {
		// Handlers expect numbers from other processes to have numeric kinds too.
		if number, ok := arg.(json.Number); ok {
			args[i] = numberValue(number)
		}
	}

	if name != "" {
		args = append([]any{"logger", name}, args...)
	}
	s.to.Log(context.Background(), slogLevel(level), msg, args...)
}

// numberValue returns n as an int64 or float64, unless that would change its digits.
func numberValue(n json.Number) any {
	if i, err := n.Int64(); err == nil {
		return i
	}
	if f, err := n.Float64(); err == nil && string(encodeValue(f)) == n.String() {
		return f
	}
	return n
}

// ToSlog returns a logger that writes to l. Info is always enabled, because a [Logger] retains
// it at any level. Records pass through JSON, so their attributes can reach another process.
func ToSlog(l hclog.Logger) *slog.Logger {
	level := slogLevel(min(l.GetLevel(), hclog.Info))
	return slog.New(slog.NewJSONHandler(recordWriter{l}, &slog.HandlerOptions{Level: level}))
}

// recordWriter logs the output of a slog.JSONHandler, which calls Write once per record.
type recordWriter struct{ to hclog.Logger }

func (w recordWriter) Write(record []byte) (int, error) {
	// Attributes may be named "level" or "msg" too, but they follow the record's own fields.
	fields := DecodeFields(record)
	messageKey := slices.Index(fields, any(slog.MessageKey))
	levelName := fmt.Sprint(fields[messageKey-1])
	message := fmt.Sprint(fields[messageKey+1])

	var exact slog.Level
	if err := exact.UnmarshalText([]byte(levelName)); err != nil {
		return 0, err
	}

	level := hclog.Error
	for level > hclog.Trace && slogLevel(level) > exact {
		level--
	}

	w.to.Log(level, message, fields[messageKey+2:]...)
	return len(record), nil
}
