package textutil

import "strings"

const (
	csi         = "\x1b["
	resetColors = csi + "0m"
)

// AppendPrinted appends text that a task or plugin printed to dst, with prefix before each
// line. Colors and tabs are kept, but a color ends with its line. A carriage return, which
// would overwrite the prefix, starts a new line. Everything else is escaped as by [EscapeLine].
//
// If prefix is empty or "worker NAME: ", JSON objects are formatted by [JSONLine] instead.
func AppendPrinted(dst []byte, prefix, text string) []byte {
	worker, isWorker := strings.CutPrefix(strings.TrimSuffix(prefix, ": "), "worker ")
	keepsJSON := isWorker || prefix == ""
	prefix = EscapeLine(prefix)

	for line := range strings.Lines(text) {
		line, complete := strings.CutSuffix(line, "\n")
		line = strings.Trim(line, "\r")

		if object, ok := JSONLine(line, worker); ok && keepsJSON && complete {
			dst = append(dst, object+"\n"...)
			continue
		}

		for more := true; more; {
			var part string
			part, line, more = strings.Cut(line, "\r")
			dst = appendColored(append(dst, prefix...), part)
			if more || complete {
				dst = append(dst, '\n')
			}
		}
	}

	return dst
}

// appendColored escapes line except for its SGR sequences, which select colors and styles.
func appendColored(dst []byte, line string) []byte {
	colored := false
	for {
		before, after, found := strings.Cut(line, csi)
		dst = append(dst, Escape(before)...)
		if !found {
			break
		}

		rest, isColor := strings.CutPrefix(strings.TrimLeft(after, "0123456789;:"), "m")
		if !isColor {
			dst = append(dst, EscapeLine(csi)...)
			line = after
			continue
		}

		color := line[len(before) : len(line)-len(rest)]
		dst = append(dst, color...)
		line = rest
		colored = color != resetColors
	}

	if colored {
		dst = append(dst, resetColors...)
	}

	return dst
}
