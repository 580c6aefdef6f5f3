package program

import (
	"os"
	"strings"
	"testing"
)

const gib = 1 << 30

// storeOnDisk returns a store on a disk that has room for the given number of bytes.
func storeOnDisk(t *testing.T, setting, disk int64) *Store {
	t.Helper()

	s := openStore(t, t.TempDir()+"/store", setting)
	*s.freeSpace = func(string) (int64, bool) {
		files, _ := s.files()
		return disk - totalSize(files), disk >= 0
	}
	return s
}

func TestRoom_FollowsDiskAndSetting(t *testing.T) {
	host, _ := os.Hostname()
	for _, c := range []struct {
		name                string
		setting, disk, fits int64
		advice              string
	}{
		{"large disk", 0, 20 * gib, 18 * gib, "set programs.store-size to use all 20"},
		{"minimum", 0, 4*gib + 100, 4 * gib, "set programs.store-size to use all"},
		{"small disk", 0, gib, gib, "set programs.directory"},
		{"unknown disk", 0, -1, 4 * gib, "increase programs.store-size"},
		{"setting", 4 * gib, 100 * gib, 4 * gib, "increase programs.store-size"},
		{"setting above the default", 19 * gib, 20 * gib, 19 * gib, "increase programs.store-size"},
		{"setting above the disk", 50 * gib, 20 * gib, 20 * gib, "set programs.directory"},
	} {
		s := storeOnDisk(t, c.setting, c.disk)
		id := put(t, s, 1)

		for _, check := range []func(int64) error{s.CheckRoom, s.MakeRoom} {
			err := check(c.fits + 1)
			if err == nil || !strings.Contains(err.Error(), c.advice) || !strings.Contains(err.Error(), "on host "+host) {
				t.Errorf("%s: got %v", c.name, err)
			}
			if !s.Has(id) {
				t.Errorf("%s: a program was evicted in vain", c.name)
			}
			if err := check(c.fits); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		}
	}
}

func TestRoom_UnusedProgramsLeaveHalfOfDisk(t *testing.T) {
	s := storeOnDisk(t, 0, 20*gib)
	id := put(t, s, 1)

	if err := s.MakeRoom(9 * gib); err != nil || !s.Has(id) {
		t.Errorf("below half: kept %v, error %v", s.Has(id), err)
	}
	if err := s.MakeRoom(11 * gib); err != nil || s.Has(id) {
		t.Errorf("above half: kept %v, error %v", s.Has(id), err)
	}
}
