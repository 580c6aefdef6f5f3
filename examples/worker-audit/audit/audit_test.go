package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/worker/workertest"
)

func TestAudit_AppendsOneLinePerTask(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	tasks := []workertest.Task{
		{Key: "works", Function: func() int { return 1 }},
		{Key: "fails", Function: func() error { return errors.New("no such\ntable") }},
	}

	for _, task := range tasks { // the second worker finds the file of the first
		w, err := workertest.Start(t.Context(), Class, workertest.Options{Config: fmt.Sprintf(`{"path": %q}`, path), Output: t.Output()})
		if err != nil {
			t.Fatal(err)
		}

		w.Run(t.Context(), task)
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}

	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	var got []record
	for line := range strings.Lines(string(text)) {
		var r record
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatal(err)
		}
		got = append(got, r)
	}

	if len(got) != 2 || got[0].Key != "works" || got[0].Attempt != 1 || got[0].Error != "" ||
		got[1].Key != "fails" || !strings.Contains(got[1].Error, "no such\ntable") {
		t.Errorf("the file has:\n%s", text)
	}
}
