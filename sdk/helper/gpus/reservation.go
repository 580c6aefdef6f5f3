package gpus

import (
	"errors"
	"fmt"
	"math"
	"net/url"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// ErrBusy means that other commands hold too many of the devices.
var ErrBusy = errors.New("GPUs are in use")

// A Reservation holds devices with file locks, which all workers see and which a crash releases.
type Reservation struct {
	Devices []string
	locks   []*os.File
}

// Reserve reserves an amount of the devices, or none of them. An amount of up to 1/N shares one device with N-1
// similar reservations. Larger amounts are rounded up.
func Reserve(devices []string, amount float64) (*Reservation, error) {
	dir, err := lockDirectory()
	if err != nil {
		return nil, err
	}

	r := &Reservation{}
	for _, device := range devices {
		// Jobs on one node can each have a different device 0.
		name := url.QueryEscape(os.Getenv("SLURM_JOB_ID") + "_" + identity(device))
		locks, err := lockDevice(filepath.Join(dir, name), int(min(1/amount, math.MaxInt32)))
		if errors.Is(err, fsutil.ErrLocked) {
			continue
		}
		if err != nil {
			r.Release()
			return nil, err
		}

		r.locks = append(r.locks, locks...)
		r.Devices = append(r.Devices, device)
		if float64(len(r.Devices)) >= amount {
			return r, nil
		}
	}

	r.Release()
	return nil, ErrBusy
}

// Release frees the devices.
func (r *Reservation) Release() {
	for _, f := range r.locks {
		unlock(f)
	}
}

// lockDirectory prefers /tmp, because workers on one host can have different values of TMPDIR.
func lockDirectory() (dir string, err error) {
	for _, parent := range []string{"/tmp", os.TempDir()} {
		dir = filepath.Join(parent, fmt.Sprint("gdask-gpus-", os.Getuid()))
		err = fsutil.MakePrivateDir(dir)
		if err == nil {
			break
		}
	}
	return dir, err
}

// lockDevice takes one of a device's equal shares.
func lockDevice(path string, shares int) ([]*os.File, error) {
	if shares <= 1 {
		device, err := lock(path, fsutil.Exclusive)
		return []*os.File{device}, err
	}

	device, err := lock(path, fsutil.Shared)
	if err != nil {
		return nil, err
	}

	for i := range shares {
		var share *os.File
		share, err = lock(fmt.Sprint(path, "#", i), fsutil.Exclusive)
		if err == nil {
			return []*os.File{share, device}, nil
		}
		if !errors.Is(err, fsutil.ErrLocked) {
			break
		}
	}

	unlock(device)
	return nil, err
}

func lock(path string, mode fsutil.LockMode) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}

	err = fsutil.TryLock(f, mode)
	if err == nil && !fsutil.IsAt(f, path) {
		err = fsutil.ErrLocked // its last holder has just removed it
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// unlock also removes the file, unless others share the lock.
func unlock(f *os.File) {
	err := fsutil.TryLock(f, fsutil.Exclusive)
	if err == nil && fsutil.IsAt(f, f.Name()) {
		_ = os.Remove(f.Name())
	}

	fsutil.Unlock(f)
	_ = f.Close()
}
