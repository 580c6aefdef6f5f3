package gdask

import (
	"os"
	"testing"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/internal/stdstreams"
)

// fakeWorker records forwarded lines.
type fakeWorker struct {
	hook.Worker
	events chan any
}

func (w fakeWorker) LogEvent(_ string, msg any) error {
	w.events <- msg
	return nil
}

// A client inside a worker prints task output. Forwarding that output again would cause
// an infinite loop.
func TestOutput_ClientNotForwarded(t *testing.T) {
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}

	stream := in
	w := fakeWorker{events: make(chan any, 10)}
	f, err := forwardStream(w, &stream, 1)
	if err != nil {
		t.Fatal(err)
	}
	if stdstreams.Original(stream) != in || stdstreams.Original(in) != in {
		t.Error("a client would print to what is forwarded")
	}
	if _, err := stream.WriteString("of a task\n"); err != nil {
		t.Fatal(err)
	}

	if got := (<-w.events).(map[string]any)["args"].([]any)[0]; got != "of a task\n" {
		t.Errorf("forwarded %q", got)
	}
	if err := (&outputForwarder{streams: [2]*stdstreams.Redirection{f}}).Teardown(t.Context(), w); err != nil || stream != in {
		t.Errorf("the stream is not back: %v", err)
	}
	_, _ = in.Close(), out.Close()
}
