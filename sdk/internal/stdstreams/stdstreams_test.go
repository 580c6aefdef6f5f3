package stdstreams

import (
	"os"
	"sync/atomic"
	"testing"
	"time"
)

func TestAwaitHandled_WaitsForLastLine(t *testing.T) {
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), out.Close() }()

	stream := in
	var handled atomic.Int32
	r, err := Redirect(&stream, func(string) { handled.Add(1) })
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()

	line := []byte("a line\n")
	for i := range int32(1000) {
		if _, err := stream.Write(line); err != nil {
			t.Fatal(err)
		}

		AwaitHandled(time.Minute)
		if n := handled.Load(); n != i+1 {
			t.Fatalf("%d lines were handled, want %d", n, i+1)
		}

		if _, err := out.Read(make([]byte, len(line))); err != nil {
			t.Fatal(err)
		}
	}
}
