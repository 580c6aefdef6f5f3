package commplugin

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
)

// bytesOf returns the total number of bytes that a process has read and written.
func bytesOf(t *testing.T, pid int) (total int) {
	t.Helper()

	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.SplitSeq(string(text), "\n") {
		var n int
		if _, err := fmt.Sscanf(line, "rchar: %d", &n); err == nil {
			total += n
		}
		if _, err := fmt.Sscanf(line, "wchar: %d", &n); err == nil {
			total += n
		}
	}

	return total
}

func TestHandover_BypassesPlugin(t *testing.T) {
	p := newProgram(t, userDir(t), nil)
	ln, err := p.transport.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	c := connect(t, p.transport, ln)
	pid := p.pid(t)
	before := bytesOf(t, pid)
	const size = 64 << 20
	go func() {
		_, _ = c.near.Write(make([]byte, size))
		_ = c.near.Close()
	}()

	if n, err := io.Copy(io.Discard, c.far); err != nil || n != size {
		t.Errorf("received %d bytes, %v", n, err)
	}
	if seen := bytesOf(t, pid) - before; seen > 64<<10 {
		t.Errorf("the plugin has seen %d bytes", seen)
	}
}
