package store

import (
	"os"
	"path/filepath"
	"strings"
)

// Files returns the paths of the journal and the output files in a batch directory, which may
// hold other files too.
func Files(directory string) (journal string, outputs []string, err error) {
	entries, err := os.ReadDir(directory)
	for _, e := range entries {
		number, isOutput := strings.CutSuffix(e.Name(), outputSuffix)
		if isOutput && strings.Trim(number, "0123456789") == "" {
			outputs = append(outputs, filepath.Join(directory, e.Name()))
		}
	}
	return journalIn(directory), outputs, err
}
