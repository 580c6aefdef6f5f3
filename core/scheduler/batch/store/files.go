package store

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// These follow a batch's number in the names of its files.
const (
	outputSuffix = ".output"
	spillSuffix  = ".spill"
	itemsInfix   = ".items-"
)

var batchFileName = lazyregexp.New(`^\d+\.(output|spill|items-[0-9a-f]{16})$`)

func (s *Store) path(number int64, suffix string) string {
	return filepath.Join(s.directory, strconv.FormatInt(number, 10)+suffix)
}

// Files returns the paths of the journal and of the batches' files in a batch directory, which
// may hold other files too.
func Files(directory string) (journal string, files []string, err error) {
	entries, err := os.ReadDir(directory)
	for _, e := range entries {
		if batchFileName().MatchString(e.Name()) {
			files = append(files, filepath.Join(directory, e.Name()))
		}
	}
	return journalIn(directory), files, err
}

// removeStrayFiles deletes obsolete lists, and the files of unknown batches, whose numbers may
// be used again.
func (s *Store) removeStrayFiles(isKnown func(number string) bool) {
	_, files, _ := Files(s.directory) // the journal reports an unusable directory
	for _, path := range files {
		name := filepath.Base(path)
		number, _, _ := strings.Cut(name, ".")
		if !isKnown(number) || (strings.Contains(name, itemsInfix) && name != s.itemFiles[number]) {
			s.remove(path)
		}
	}
}

func (s *Store) remove(path string) {
	if err := os.RemoveAll(path); err != nil {
		s.log.Warn("failed to delete an old file of a batch", "error", err)
	}
}
