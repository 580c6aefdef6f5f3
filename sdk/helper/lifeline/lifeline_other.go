//go:build !unix

package lifeline

import (
	"errors"
	"os"
)

// open always fails, because lifelines exist only on Unix.
func open(int) (*os.File, error) {
	return nil, errors.New("lifeline: not supported on this platform")
}
