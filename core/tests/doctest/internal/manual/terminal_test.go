//go:build unix

package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func open(t *testing.T, silence time.Duration) *Terminal {
	t.Helper()
	terminal, err := Open(t.TempDir(), t.TempDir(), os.Environ(), silence)
	if err != nil {
		t.Fatal(err)
	}
	return terminal
}

func TestTerminal_KeepsStateAcrossBlocks(t *testing.T) {
	terminal := open(t, time.Minute)
	for _, b := range []Block{
		{Text: "mkdir new\ncd new\nexport NAME=value\n"},
		{Text: "cat file; echo $NAME\n", Prints: new("text\nvalue\n")},
		{Text: "echo first\nfalse\n", Fails: true, Prints: new("first\n")},
		{Text: "cat\n", Prints: new("\n")}, // stdin is empty
	} {
		if err := terminal.WriteFile("file", "text\n"); err != nil {
			t.Fatal(err)
		}
		if err := terminal.Type(b); err != nil {
			t.Error(err)
		}
	}

	if err := terminal.Close(); err != nil {
		t.Error(err)
	}
}

func TestTerminal_ErrorsShowTranscript(t *testing.T) {
	for _, c := range []struct {
		block Block
		says  []string
	}{
		{Block{Text: "echo a\ncat /no/such/file\necho c\n"}, []string{"exit code 1 from line 2: cat /no/such/file", "a\ncat: /no/such/file"}},
		{Block{Text: "echo a\n", Prints: new("b\n")}, []string{`expected "b"`, "commands:\necho a\n", "output:\na\n"}},
		{Block{Text: "true\n", Fails: true}, []string{"command succeeded"}},
	} {
		terminal := open(t, time.Minute)
		err := terminal.Type(c.block)
		if closeErr := terminal.Close(); closeErr != nil {
			t.Error(closeErr)
		}

		for _, part := range c.says {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("error %v, want %q", err, part)
			}
		}
	}
}

func TestTerminal_SilentCommandTimeout(t *testing.T) {
	terminal := open(t, time.Millisecond)

	// Make the shell write the first block's output and hang before Type starts the timeout.
	output := filepath.Join(terminal.files, "1.out")
	if _, err := fmt.Fprintf(terminal.input, "(echo a >%s; typed_answer 0; exec sleep 100)\n", output); err != nil {
		t.Fatal(err)
	}

	<-terminal.results
	err := terminal.Type(Block{Text: "true\n"})
	for _, part := range []string{"command timed out", "output:\na\n"} {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("error %v, want %q", err, part)
		}
	}

	if err := terminal.Close(); err != nil {
		t.Error(err)
	}
}

func TestTerminal_InterruptsBackgroundCommands(t *testing.T) {
	terminal := open(t, time.Minute)
	server := Block{
		Text:   "trap 'echo interrupted >end; exit' INT\necho ready\necho more\nwhile true; do sleep 0.1; done\n",
		Prints: new("ready\n"),
	}
	if err := terminal.RunInBackground(server); err != nil {
		t.Fatal(err)
	}

	if err := terminal.Close(); err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(filepath.Join(terminal.Dir, "end")); err != nil || string(text) != "interrupted\n" {
		t.Errorf("%q, %v", text, err)
	}
}

func TestTerminal_ReportsBackgroundFailures(t *testing.T) {
	terminal := open(t, time.Minute)
	failing := Block{Text: "echo no port\nfalse\n"}
	if err := terminal.RunInBackground(failing); err != nil {
		t.Fatal(err)
	}

	<-terminal.background[0].group.exited
	failing.Prints = new("ready\n")
	if err := terminal.RunInBackground(failing); err == nil || !strings.Contains(err.Error(), "no port") {
		t.Errorf("error %v", err)
	}
	if err := terminal.Close(); err == nil || !strings.Contains(err.Error(), "exit status 1") {
		t.Errorf("error %v", err)
	}
}
