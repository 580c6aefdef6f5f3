package wire

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// OldestDask is the oldest release of the distributed Python package whose clients,
// workers and graphs gdask supports. Releases newer than the tested ones are accepted.
const OldestDask = "2025.4.0"

// DaskReleaseError reports a release of the distributed Python package that is older than
// OldestDask.
type DaskReleaseError struct {
	Who     string // the component running that release, such as "client"
	Release string
}

// Error returns a message with both versions and upgrade instructions.
func (e *DaskReleaseError) Error() string {
	return fmt.Sprintf("this %s has distributed %s, but this gdask cluster requires %s or newer; "+
		"run `pip install distributed==RELEASE` with a release that `gdask version` lists", e.Who, e.Release, OldestDask)
}

// CheckDaskRelease returns a *DaskReleaseError if the given release of distributed is too
// old. Empty and non-numeric releases are accepted.
func CheckDaskRelease(who, release string) error {
	numbers := releaseNumbers(release)
	if len(numbers) > 0 && slices.Compare(numbers, releaseNumbers(OldestDask)) < 0 {
		return &DaskReleaseError{Who: who, Release: release}
	}
	return nil
}

// releaseNumbers parses the year, month and patch number from a release such as
// "2026.7.1+3.gabc".
func releaseNumbers(release string) (numbers []int) {
	release, _, _ = strings.Cut(release, "+")

	for _, part := range strings.SplitN(release, ".", 4) {
		n, err := strconv.Atoi(part)
		if err != nil || len(numbers) == 3 {
			break
		}
		numbers = append(numbers, n)
	}
	return numbers
}

// PackageVersions returns Python package versions by name, given the "versions" field
// that Dask clients and workers send when they register. Packages that are not installed
// map to "".
func PackageVersions(versions Opaque) map[string]string {
	packages, _ := versions.Field("packages")
	found := map[string]string{}
	err := packages.Each(func(name string, version Opaque) {
		found[name] = version.Text()
	})
	if err != nil {
		return nil
	}
	return found
}
