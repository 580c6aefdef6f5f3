package textutil

import "io"

// NewSafeWriter returns a writer that applies [Escape] to each write. It does not buffer, so a
// character that is split between two writes is escaped as invalid UTF-8.
func NewSafeWriter(w io.Writer) io.Writer { return writer{RawWriter(w)} }

type writer struct{ raw io.Writer }

func (w writer) Write(p []byte) (int, error) {
	if _, err := io.WriteString(w.raw, Escape(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// RawWriter returns the writer that was passed to [NewSafeWriter], or w if it is any other writer.
// It is for code that controls the terminal itself and escapes the text that it shows.
func RawWriter(w io.Writer) io.Writer {
	if w, ok := w.(writer); ok {
		return w.raw
	}
	return w
}
