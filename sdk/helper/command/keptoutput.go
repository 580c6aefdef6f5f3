package command

import (
	"fmt"
	"os"
	"path/filepath"
)

// KeptOutputPath returns the name that the output file of an attempt gets when the next one starts. It is hidden, so that
// a later step that reads all files of the directory does not take it for a result.
func KeptOutputPath(path string, attempt int) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}

	dir, name := filepath.Split(path)
	return fmt.Sprintf("%s.%s.attempt-%d", dir, name, attempt)
}

// KeepOutput moves the output file of an attempt out of the next one's way, unless it is empty or not a regular file.
func KeepOutput(path string, attempt int) error {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil //nolint:nilerr // there is nothing to keep
	}
	if info, err := os.Stat(target); err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return nil //nolint:nilerr // as above
	}

	if err := os.Rename(target, KeptOutputPath(target, attempt)); err != nil {
		return fmt.Errorf("cannot keep the output of attempt %d: %w; move that file away, and retry", attempt, err)
	}
	return nil
}
