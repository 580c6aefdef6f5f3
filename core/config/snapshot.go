package config

import (
	"os"
	"path/filepath"
	"slices"
)

// A Snapshot has the text of gdask's files, so that other processes can load the configuration as it was.
type Snapshot struct {
	Default  []string          `json:"default"` // the files in SystemDir and UserDir
	Named    []string          `json:"named"`   // see Sources.Files
	Contents map[string][]byte `json:"contents"`
}

// Snapshot reads gdask's files. Those that cannot be read are left for [Load] to report.
func (s Sources) Snapshot() Snapshot {
	snapshot := Snapshot{Default: s.unnamedFiles(), Contents: map[string][]byte{}}
	for _, path := range s.Files {
		if absolute, err := filepath.Abs(path); err == nil {
			path = absolute
		}
		snapshot.Named = append(snapshot.Named, path)
	}

	for _, path := range slices.Concat(snapshot.Default, snapshot.Named) {
		if text, err := os.ReadFile(path); err == nil {
			snapshot.Contents[path] = text
		}
	}
	return snapshot
}

// WithSnapshot returns sources that read a snapshot instead of the files on disk.
func (s Sources) WithSnapshot(snapshot Snapshot) Sources {
	s.defaultFiles = append([]string{}, snapshot.Default...)
	s.Files = snapshot.Named
	s.Contents = snapshot.Contents
	return s
}

func (s Sources) unnamedFiles() []string {
	if s.defaultFiles != nil {
		return s.defaultFiles
	}
	return slices.Concat(configFiles(s.SystemDir), configFiles(s.UserDir))
}
