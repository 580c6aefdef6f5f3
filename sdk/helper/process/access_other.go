//go:build !unix

package process

import (
	"fmt"
	"os"
)

// OpenExecutable opens an executable. This platform provides no way to check who else can
// modify it.
func OpenExecutable(path string, _ bool) (*os.File, error) {
	st, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !st.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	return os.Open(path)
}
