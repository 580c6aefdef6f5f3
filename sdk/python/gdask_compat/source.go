// Package gdaskcompat embeds the source of the Python package gdask_compat, which checks
// that the installed Dask has the private names and the code that gdask relies on.
package gdaskcompat

import (
	"embed"
	"strings"
)

// Name is the name of the Python package.
const Name = "gdask_compat"

// Source holds the files of the Python package.
//
//go:embed *.py
var Source embed.FS

// The modules that check Dask, for processes that receive them as text. Each imports only
// earlier ones, except that Checks imports Comparison when it meets an untested release.
var (
	//go:embed table.py
	Table string

	//go:embed recorded.py
	Recorded string

	//go:embed installed.py
	Installed string

	//go:embed __init__.py
	Checks string

	//go:embed fingerprints.py
	Fingerprints string

	//go:embed comparison.py
	Comparison string
)

// ImportedCode is the source of the module that records what a process has imported.
//
//go:embed importedcode.py
var ImportedCode string

// ImportsTopic is the topic of the events that carry that module's reports.
const ImportsTopic = "gdask-imports"

// NewestRelease returns the latest Dask release whose code is recorded, such as "2026.1.0".
func NewestRelease() string {
	_, checksums, _ := strings.Cut(Recorded, "\nCHECKSUMS = {")
	checksums, _, _ = strings.Cut(checksums, "\",\n}")
	return checksums[strings.LastIndex(checksums, `"`)+1:]
}
