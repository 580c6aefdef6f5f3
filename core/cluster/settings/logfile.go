package settings

import (
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/logs"
)

// LogFile is a log destination that can be moved, removed or truncated while in use, for
// example by logrotate. The next write recreates the file, so the process does not need
// to be signaled.
type LogFile struct {
	Path  string
	Other io.Writer // fallback for messages that cannot be written to the file

	mu      sync.Mutex
	file    *os.File // nil until the first write
	failing bool     // the last write failed, and the error was reported to Other
}

// Logger returns a logger with the configured level and format. If file has no path, it writes to file.Other.
func (s *Settings) Logger(file *LogFile) hclog.Logger {
	out := file.Other
	if file.Path != "" {
		out = file
	}

	return logs.NewOutput(hclog.LoggerOptions{
		Name:       "gdask",
		Level:      hclog.LevelFromString(s.LogLevel),
		Output:     out,
		JSONFormat: s.LogFormat == "json",
	})
}

// Write implements io.Writer. It never returns an error.
func (l *LogFile) Write(message []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	err := l.open()
	if err == nil {
		_, err = l.file.Write(message)
	}
	if err != nil && !l.failing {
		_, _ = fmt.Fprintf(l.Other, "gdask: cannot write to the log file, logging here instead: %v\n", err)
	}

	l.failing = err != nil
	if l.failing {
		_, _ = l.Other.Write(message)
	}
	return len(message), nil
}

// open opens the file at Path unless that file is already open.
func (l *LogFile) open() error {
	if l.file != nil {
		opened, err := l.file.Stat()
		current, currentErr := os.Stat(l.Path)
		if err == nil && currentErr == nil && os.SameFile(opened, current) {
			return nil
		}
		_ = l.file.Close() // it was renamed or removed
		l.file = nil
	}

	f, err := os.OpenFile(l.Path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o640)
	if err != nil {
		return err
	}
	l.file = f
	return nil
}

// Close closes the file.
func (l *LogFile) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.file == nil {
		return nil
	}
	return l.file.Close()
}
