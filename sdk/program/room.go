package program

import (
	"fmt"
	"os"

	"github.com/gdask/gdask/sdk/helper/units"
)

// room is the space of a store, in bytes.
type room struct {
	limit    int64 // most that it may hold
	retained int64 // most that it holds before it evicts what is not in use
	disk     int64 // most that its disk could hold; negative if unknown
}

// roomWith returns the room of a store that has the given total size. The room is a share of that
// size plus the free space, so it does not shrink as the store grows.
func (s *Store) roomWith(stored int64) room {
	r := room{limit: DefaultStoreSize, retained: DefaultStoreSize, disk: -1}
	if free, known := (*s.freeSpace)(s.dir); known {
		r.disk = stored + free
	}

	if s.size > 0 {
		r.limit = s.size
		r.retained = s.size
	} else {
		r.limit = max(r.limit, r.disk-r.disk/10)
		r.retained = max(r.retained, r.disk/2)
	}

	if r.disk >= 0 {
		r.limit = min(r.limit, r.disk)
		r.retained = min(r.retained, r.disk)
	}
	return r
}

// CheckRoom returns an error if size bytes would not fit even if everything else were evicted.
func (s *Store) CheckRoom(size int64) error {
	files, err := s.files()
	if err != nil {
		return err
	}

	if r := s.roomWith(totalSize(files)); size > r.limit && !s.locksUnsupported() {
		return s.fullError(r, size, 0)
	}
	return nil
}

func totalSize(files []storedFile) (total int64) {
	for _, f := range files {
		total += f.size
	}
	return total
}

// fullError returns the error for size bytes that do not fit alongside inUse bytes of programs in use.
func (s *Store) fullError(r room, size, inUse int64) error {
	host, _ := os.Hostname() // only for display
	text := fmt.Sprintf("%s is needed on host %s, but the program store %s is limited to %s",
		units.FormatBytes(size), host, s.dir, units.FormatBytes(r.limit))
	if inUse > 0 {
		text += fmt.Sprintf(", of which %s is taken by programs in use", units.FormatBytes(inUse))
	}

	const moveOrFree = "free space there, or set programs.directory to a larger disk"
	switch {
	case r.limit == s.size || r.disk < 0:
		return fmt.Errorf("%s; increase programs.store-size", text)
	case size+inUse > r.disk:
		return fmt.Errorf("%s; its disk has too little space for any programs.store-size, so %s", text, moveOrFree)
	}
	return fmt.Errorf("%s; set programs.store-size to use all %s that its disk has for it, %s", text, units.FormatBytes(r.disk), moveOrFree)
}
