//go:build manual

package doctest

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/lockeddir"
)

// useOwnNetwork isolates the processes subsequently started by the calling goroutine,
// giving them a private network namespace and cluster discovery directory. This keeps the
// ports used in the manual free and hides other clusters on the host. It requires root;
// for other users it does nothing and returns false.
func useOwnNetwork(t *testing.T) bool {
	t.Helper()

	runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
	if unix.Unshare(unix.CLONE_NEWNET|unix.CLONE_NEWNS) != nil {
		return false
	}

	if err := switchLoopbackOn(); err != nil {
		t.Fatal("loopback interface: ", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		t.Fatal("private mounts: ", err)
	}

	paths := lockeddir.UserPaths("/tmp", "gdask")
	if err := os.Mkdir(paths[0], 0o700); err != nil && !os.IsExist(err) {
		t.Fatal(err)
	}

	for _, path := range paths {
		if _, err := os.Stat(path); err != nil {
			continue
		}

		own := t.TempDir()
		err := os.Chmod(own, 0o700) // cluster directories must not be readable by other users
		if err == nil {
			err = unix.Mount(own, path, "", unix.MS_BIND, "")
		}
		if err != nil {
			t.Fatalf("mounting a private %s: %v", path, err)
		}
	}

	return true
}

func switchLoopbackOn() error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(socket) }()

	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}

	request.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request)
}
