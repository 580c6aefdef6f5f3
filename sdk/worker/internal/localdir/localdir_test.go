//go:build unix

package localdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/gdask/gdask/sdk/helper/lockeddir"
)

func TestLocalDir_AvoidsOtherOwner(t *testing.T) {
	var tried []string
	open := func(failed error) func(string) (*lockeddir.Dir, error) {
		tried = nil
		return func(parent string) (*lockeddir.Dir, error) {
			tried = append(tried, parent)
			if len(tried) == 1 {
				return nil, failed
			}
			return &lockeddir.Dir{}, nil
		}
	}

	own := "/scratch-" + strconv.Itoa(os.Getuid())
	if _, err := openFirstAllowed(parentsFor("/scratch/"), open(fs.ErrPermission)); err != nil ||
		!slices.Equal(tried, []string{"/scratch/", own}) {
		t.Errorf("%v after %q", err, tried)
	}
	if _, err := openFirstAllowed(parentsFor("/scratch"), open(fs.ErrInvalid)); !errors.Is(err, fs.ErrInvalid) ||
		len(tried) != 1 {
		t.Errorf("%v after %q", err, tried)
	}
	if _, err := openFirstAllowed(parentsFor(""), open(fs.ErrPermission)); !errors.Is(err, fs.ErrPermission) || len(tried) != 1 {
		t.Errorf("%v after %q", err, tried)
	}
}

func TestLocalDir_RemovesAbandoned(t *testing.T) {
	parent := t.TempDir()
	dead := filepath.Join(parent, "worker-abc123")
	if err := errors.Join(os.MkdirAll(filepath.Join(dead, "storage"), 0o700), os.WriteFile(dead+".lock", nil, 0o600)); err != nil {
		t.Fatal(err)
	}

	alive, err := Open(parent)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dead); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the directory of a dead worker is still there: %v", err)
	}

	PurgeLeftovers(parent)
	if _, err := os.Stat(alive.Path()); err != nil {
		t.Errorf("the directory of a living worker was removed: %v", err)
	}
	if err := alive.Close(); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(parent); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}

func TestLocalDir_FallbackWhenTaken(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)

	taken := filepath.Join(temp, "gdask-"+strconv.Itoa(os.Getuid()))
	if err := errors.Join(os.Mkdir(taken, 0o700), os.Chmod(taken, 0o755)); err != nil { // treated like another user's directory
		t.Fatal(err)
	}

	dead := filepath.Join(temp, tempPrefix+"abc123")
	if err := errors.Join(os.Mkdir(dead, 0o700), os.WriteFile(dead+".lock", nil, 0o600)); err != nil {
		t.Fatal(err)
	}

	d, err := Open("")
	if err != nil {
		t.Fatal(err)
	}
	if st, err := os.Stat(d.Path()); err != nil || st.Mode().Perm() != 0o700 || filepath.Dir(d.Path()) != temp {
		t.Errorf("%s: %v, %v", d.Path(), st, err)
	}
	if err := d.Close(); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) != 1 {
		t.Errorf("left %v, %v", left, err)
	}
}
