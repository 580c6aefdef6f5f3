package suite

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

func TestEnv_CloseWhileJobWrites(t *testing.T) {
	for range 50 {
		e := &env{directory: filepath.Join(t.TempDir(), "case")}
		if err := os.Mkdir(e.directory, 0o700); err != nil {
			t.Fatal(err)
		}

		writing := make(chan struct{})
		announce := sync.OnceFunc(func() { close(writing) })

		var job sync.WaitGroup
		job.Go(func() {
			defer announce()
			for range 1000 {
				if os.WriteFile(filepath.Join(e.directory, "events"), nil, 0o600) != nil {
					return
				}
				announce()
			}
		})

		<-writing
		err := e.close()
		job.Wait()

		if _, statErr := os.Stat(e.directory); err != nil || !errors.Is(statErr, os.ErrNotExist) {
			t.Fatalf("close returned %v, and the directory's status is %v", err, statErr)
		}
	}
}
