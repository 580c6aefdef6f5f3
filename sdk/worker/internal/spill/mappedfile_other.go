//go:build !linux || !(amd64 || arm64)

package spill

import (
	"errors"
	"os"
	"time"
)

// mapped reads the file into memory, because mapping is not supported on this platform.
func (f *file) mapped() ([]byte, error) { return readFile(f.path, f.size) }

// hasReaders returns false because files are never mapped.
func hasReaders(*os.File) bool { return false }

func isLowOnSpace(string, int64) bool { return false }

func pipePath(*os.File) (string, error) { return "", errors.ErrUnsupported }

func cpuWaitTime() time.Duration { return 0 }
