// Package otherbuild creates variants of an executable, simulating a rebuild after a code
// change. It is used by tests, benchmarks and gdask chaos.
package otherbuild

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// Copy copies executable to path and appends change to it. The copy behaves like the
// original but is identified as a different program, as are copies with different
// changes.
func Copy(executable, path, change string) error {
	if err := copyAndAppend(executable, path, change); err != nil {
		return fmt.Errorf("create executable variant: %w", err)
	}
	return nil
}

func copyAndAppend(executable, path, change string) error {
	original, err := os.Open(executable)
	if err != nil {
		return err
	}
	defer func() { _ = original.Close() }()

	variant, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o700)
	if err != nil {
		return err
	}

	if _, err = io.Copy(variant, original); err == nil {
		_, err = variant.WriteString(change) // the loader ignores trailing bytes
	}
	return errors.Join(err, variant.Close())
}
