//go:build unix

package plugins

import (
	"errors"
	"os"
	"testing"
)

func TestRunDirectory_IsReplacedAfterRemoval(t *testing.T) {
	var r runDirectory
	defer r.close()

	for range 2 {
		dir, err := r.get(environment{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = dir.MakeProcessDir()
		if err := errors.Join(err, os.RemoveAll(dir.Path())); err != nil {
			t.Fatal(err)
		}
	}
}
