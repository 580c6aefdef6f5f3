//go:build unix

package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// OpenExecutable opens an executable after verifying that no other user can have planted
// or can modify it. Like ssh, it checks the file and every directory and symlink leading
// to it. The directories are skipped if the caller verifies the checksum of the open file
// and executes that descriptor, which is possible only on Linux.
//
// Root is trusted, as is any user who can replace the running program, since a plugin
// gives them no additional access. This allows plugins next to the gdask binary to run
// from a checkout owned by another user, as is common in build containers.
func OpenExecutable(path string, hasChecksum bool) (*os.File, error) {
	// Without O_NONBLOCK, opening a FIFO would block until it has a writer.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if err := checkAccess(f, hasChecksum && executesOpenFiles); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func checkAccess(f *os.File, fileOnly bool) error {
	name, err := filepath.EvalSymlinks(f.Name()) // for error messages
	if err != nil {
		return err
	}

	st, err := f.Stat()
	switch {
	case err != nil:
		return err
	case !st.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", name)
	case st.Mode().Perm()&0o111 == 0:
		return fmt.Errorf("%s is not executable; run chmod +x on it", name)
	}

	trusted := trustOwnProgram()
	if err := trusted.check(name, st); err != nil || fileOnly {
		return err
	}
	if err := trusted.checkPath(f.Name()); err != nil {
		return fmt.Errorf("%s can be replaced by other users: %w", name, err)
	}
	return nil
}

// trust lists the users whose files may be executed.
type trust struct {
	users       []int
	directories []string // ancestors of the running program, exempt from checks
}

// trustOwnProgram trusts the current user, root, and the owners of the directories
// containing the running program, who could already run code as the current user by
// replacing it.
func trustOwnProgram() trust {
	t := trust{users: []int{0, os.Getuid()}}
	path, err := os.Executable()
	if err != nil {
		return t
	}

	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		path = resolved
	}

	for path != filepath.Dir(path) {
		path = filepath.Dir(path)
		if st, err := os.Lstat(path); err == nil {
			t.users = append(t.users, OwnerUID(st))
			t.directories = append(t.directories, path)
		}
	}
	return t
}

// check returns an error if an untrusted user can modify the file or directory.
func (t trust) check(path string, st fs.FileInfo) error {
	mode := st.Mode()
	owner, ok := st.Sys().(*syscall.Stat_t)
	switch {
	case !ok || !slices.Contains(t.users, int(owner.Uid)):
		return fmt.Errorf("%s is owned by uid %d instead of you or root; "+
			"run chown on it, or copy the plugin to a directory that you own", path, OwnerUID(st))
	// Other users cannot alter a symlink, or our entries in a sticky directory.
	case mode&fs.ModeSymlink != 0, mode.IsDir() && mode&fs.ModeSticky != 0:
		return nil
	case mode.Perm()&0o002 != 0:
		return fmt.Errorf("%s is world-writable (mode %04o); run chmod o-w %s", path, mode.Perm(), path)
	case mode.Perm()&0o020 != 0 && !t.trustsGroup(int(owner.Gid)):
		return fmt.Errorf("%s is writable by group %d (mode %04o), which includes other users; run chmod g-w %s",
			path, owner.Gid, mode.Perm(), path)
	}

	return nil
}

// maxLinks limits the number of symlinks followed while resolving a path, as on Linux.
const maxLinks = 40

// checkPath checks every directory and symlink leading to path.
func (t trust) checkPath(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}

	directory := "/"
	remaining := strings.Split(path, "/")
	links := 0
	for len(remaining) > 0 {
		next := filepath.Join(directory, remaining[0]) // "" and "." resolve to the directory itself
		remaining = remaining[1:]

		st, err := os.Lstat(next)
		if err != nil {
			return err
		}

		if !st.Mode().IsRegular() && !slices.Contains(t.directories, next) {
			if err := t.check(next, st); err != nil {
				return err
			}
		}

		if st.Mode()&fs.ModeSymlink == 0 {
			directory = next
			continue
		}

		links++
		if links > maxLinks {
			return fmt.Errorf("%s: %w", next, syscall.ELOOP)
		}

		target, err := os.Readlink(next)
		if err != nil {
			return err
		}
		if filepath.IsAbs(target) {
			directory = "/"
		}
		remaining = append(strings.Split(target, "/"), remaining...)
	}

	return nil
}
