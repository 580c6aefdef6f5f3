package gpus

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/retry"
)

// ErrBusy means that other commands hold too many of the devices.
var ErrBusy = errors.New("GPUs are in use")

// A Reservation holds devices with file locks, which all workers see and which a crash releases.
type Reservation struct {
	Devices []string
	locks   []*os.File
}

// quietAttempts covers the moment in which another command reserves or releases its devices.
const quietAttempts = 4

var backoff = retry.Policy{Initial: 10 * time.Millisecond, Max: 250 * time.Millisecond, Jitter: 0.5}

// Await is like [Reserve], but waits for busy devices, and calls announce once if it has to.
func Await(ctx context.Context, devices []string, count int, exclusive bool, announce func()) (*Reservation, error) {
	announce = sync.OnceFunc(announce)
	await := func(devices []string, count int, exclusive bool) (*Reservation, error) {
		for attempt := 0; ; attempt++ {
			r, err := Reserve(devices, count, exclusive)
			if !errors.Is(err, ErrBusy) {
				return r, err
			}

			if attempt == quietAttempts {
				announce()
			}
			if err := backoff.Wait(ctx, attempt); err != nil {
				return nil, err
			}
		}
	}

	// Without turns, the worker that releases a device would always be the first to take it again.
	turn, err := await([]string{fmt.Sprint("turn-", crc32.ChecksumIEEE(fmt.Append(nil, devices)))}, 1, true)
	if err != nil {
		return nil, err
	}
	defer turn.Release()

	return await(devices, count, exclusive)
}

// Reserve reserves count of the devices, or none of them. Unless it is exclusive, it shares devices with
// other such reservations once no free ones are left. Each user of a device holds a numbered slot, and
// taking the lowest free ones spreads the users evenly.
func Reserve(devices []string, count int, exclusive bool) (*Reservation, error) {
	dir, err := lockDirectory()
	if err != nil {
		return nil, err
	}

	mode := fsutil.Shared
	if exclusive {
		mode = fsutil.Exclusive
	}

	r := &Reservation{}
	for slot := 0; len(devices) > 0; slot++ {
		var occupied []string
		for _, device := range devices {
			err := r.add(dir, device, slot, mode)
			switch {
			case len(r.Devices) == count:
				return r, nil
			case errors.Is(err, errSlotTaken):
				occupied = append(occupied, device)
			case err != nil && !errors.Is(err, fsutil.ErrLocked):
				r.Release()
				return nil, err
			}
		}
		devices = occupied
	}

	r.Release()
	return nil, ErrBusy
}

var errSlotTaken = errors.New("the slot is taken")

// add locks one of a device's slots, and then the device.
func (r *Reservation) add(dir, device string, slot int, mode fsutil.LockMode) error {
	// Jobs on one node can each have a different device 0.
	path := filepath.Join(dir, url.QueryEscape(os.Getenv("SLURM_JOB_ID")+"_"+identity(device)))

	slotLock, err := lock(fmt.Sprint(path, "#", slot), fsutil.Exclusive)
	if errors.Is(err, fsutil.ErrLocked) && mode == fsutil.Shared {
		return errSlotTaken
	}
	if err != nil {
		return err
	}

	deviceLock, err := lock(path, mode)
	if err != nil {
		unlock(slotLock)
		return err
	}

	r.locks = append(r.locks, deviceLock, slotLock)
	r.Devices = append(r.Devices, device)
	return nil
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
