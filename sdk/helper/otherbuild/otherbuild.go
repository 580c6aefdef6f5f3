// Package otherbuild creates variants of an executable, simulating a rebuild after a code
// change. It is used by tests, benchmarks and gdask chaos.
package otherbuild

import (
	"fmt"
	"os"
)

// Copy copies executable to path and appends change to it. The copy behaves like the
// original but is identified as a different program, as are copies with different
// changes.
func Copy(executable, path, change string) error {
	content, err := os.ReadFile(executable)
	if err != nil {
		return fmt.Errorf("create executable variant: %w", err)
	}

	content = append(content, change...) // the loader ignores trailing bytes
	if err := os.WriteFile(path, content, 0o700); err != nil {
		return fmt.Errorf("create executable variant: %w", err)
	}
	return nil
}
