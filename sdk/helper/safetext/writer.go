package safetext

import "io"

// NewWriter returns a writer that applies [Text] to each write. It does not buffer, so a
// character that is split between two writes is escaped as invalid UTF-8.
func NewWriter(w io.Writer) io.Writer { return writer{Raw(w)} }

type writer struct{ raw io.Writer }

func (w writer) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.raw, Text(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Raw returns the writer that was passed to [NewWriter], or w if it is any other writer.
// It is for code that controls the terminal itself and escapes the text that it shows.
func Raw(w io.Writer) io.Writer {
	if w, ok := w.(writer); ok {
		return w.raw
	}
	return w
}
