package clustermanager

import (
	"io"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// JobLogger returns a logger for a worker job's log entries. out is the writer passed to
// an [OutputPrinter]; gdask recognizes the entries in that stream. With package process,
// use the result as a command's Logger and the result of [JobPrinter] as its Print.
func JobLogger(out io.Writer, worker string) hclog.Logger {
	logger := hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: out, JSONFormat: true})
	return logger.With("worker", worker)
}

// JobPrinter returns a function that writes a worker job's other output to out. It
// prefixes each line with the worker's name, unless the worker's process has already done
// so. A JSON object gets a "worker" field instead.
// Control characters other than tabs and colors are escaped.
func JobPrinter(out io.Writer, worker string) func(lines []string) {
	prefix := "worker " + textutil.EscapeLine(worker) + ": "
	return func(lines []string) {
		var text []byte
		for _, line := range lines {
			text = textutil.AppendPrinted(text, prefix, strings.TrimPrefix(line, prefix)+"\n")
		}
		_, _ = out.Write(text) // as with fmt.Print, there is nowhere to report an error
	}
}
