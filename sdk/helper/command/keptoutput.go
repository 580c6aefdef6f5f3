package command

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
)

// maxNameBytes leaves room for what KeptOutputPath adds, within the 255 bytes of most file systems.
const maxNameBytes = 230

// KeptOutputPath returns the name that the output file of an attempt gets when the next one starts. It is hidden, so that
// a later step that reads all files of the directory does not take it for a result.
func KeptOutputPath(path string, attempt int) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}

	dir, name := filepath.Split(path)
	if len(name) > maxNameBytes {
		name = fmt.Sprintf("%x", sha256.Sum256([]byte(name)))
	}
	return fmt.Sprintf("%s.%s.attempt-%d", dir, name, attempt)
}

// KeepOutput moves the output file of an attempt out of the next one's way, unless it is empty or not a regular file.
func KeepOutput(path string, attempt int) error {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil //nolint:nilerr // there is nothing to keep
	}

	info, err := os.Stat(target)
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return nil //nolint:nilerr // as above
	}

	if err := os.Rename(target, KeptOutputPath(target, attempt)); err != nil {
		return fmt.Errorf("cannot keep the output of attempt %d: %w; move that file away, and retry", attempt, err)
	}

	// The user may have made the file private, or shared it.
	if err := os.WriteFile(target, nil, info.Mode().Perm()); err != nil {
		return err
	}
	_ = os.Chmod(target, info.Mode().Perm()) // some file systems have no modes
	return nil
}
