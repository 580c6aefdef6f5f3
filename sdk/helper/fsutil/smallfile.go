package fsutil

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"
)

// ErrTooLarge is wrapped by the error for a file that exceeds the size limit.
var ErrTooLarge = errors.New("file is larger than the limit")

// pipeTimeout is how long a pipe or device has to deliver a whole file.
const pipeTimeout = 10 * time.Second

// ReadSmall is like [os.ReadFile], but fails if the file has more than mebibytes MiB. Pipes are
// allowed, as in --config <(command). Errors are of type [*fs.PathError].
//
// It is for files that users name. A wrong path, such as /dev/zero or a FIFO without a
// writer, causes an error instead of exhausting memory or blocking forever.
func ReadSmall(path string, mebibytes int) ([]byte, error) {
	return readWithin(path, mebibytes, pipeTimeout)
}

func readWithin(path string, mebibytes int, timeout time.Duration) ([]byte, error) {
	if info, err := os.Stat(path); err != nil || info.Mode().IsRegular() {
		return readLimited(path, mebibytes)
	}

	var data []byte
	done := make(chan error, 1)

	// Opening a FIFO cannot be interrupted. After a timeout, this goroutine runs until a writer
	// appears or the process exits.
	go func() {
		var err error
		data, err = readLimited(path, mebibytes)
		done <- err
	}()

	select {
	case err := <-done:
		return data, err
	case <-time.After(timeout):
		return nil, &fs.PathError{
			Op:   "read",
			Path: path,
			Err:  fmt.Errorf("pipe or device did not end within %v; save its contents to a file first", timeout),
		}
	}
}

func readLimited(path string, mebibytes int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	data, err := io.ReadAll(io.LimitReader(f, int64(mebibytes)<<20+1))
	if len(data) > mebibytes<<20 {
		err = fmt.Errorf("%w of %d MiB; check the path, or make the file smaller", ErrTooLarge, mebibytes)
		return nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return data, err
}
