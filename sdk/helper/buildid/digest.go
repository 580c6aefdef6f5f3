package buildid

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
)

// packageDir is this package's directory in the module.
const packageDir = "sdk/helper/buildid"

// LinkerFlag returns the flag that stamps an executable with the digest of the SDK in a checkout of gdask.
// It returns "" for a checkout that predates this package.
//
// The flag affects the checksums in users' lock files, so the result for a given checkout must never change.
func LinkerFlag(checkout fs.FS) (string, error) {
	if _, err := fs.Stat(checkout, packageDir); errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}

	names := []string{"go.mod"}
	err := fs.WalkDir(checkout, "sdk", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		isIgnored := strings.HasPrefix(entry.Name(), ".") || entry.Name() == "testdata" || entry.Name() == "tests"
		if isIgnored && entry.IsDir() {
			return fs.SkipDir
		}
		if !isIgnored && isCompiled(name) {
			names = append(names, name)
		}
		return nil
	})
	if err != nil {
		return "", fmt.Errorf("list gdask's source: %w", err)
	}

	digest := sha256.New()
	for _, name := range names {
		content, err := fs.ReadFile(checkout, name)
		if err != nil {
			return "", fmt.Errorf("read gdask's source: %w", err)
		}
		_, _ = fmt.Fprintf(digest, "%x  %s\n", sha256.Sum256(content), name)
	}
	return fmt.Sprintf("-X=%s/%s.sourceDigest=sdk-%.5x", Module, packageDir, digest.Sum(nil)), nil
}

// isCompiled reports whether a file of the SDK can be part of an executable, on any platform.
func isCompiled(name string) bool {
	isEmbedded, _ := path.Match("sdk/python/gdask*/*.py", name)
	isSubpackage, _ := path.Match("sdk/python/gdask/_*/*.py", name)
	isGo := path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go")
	return isEmbedded || isSubpackage || isGo || path.Ext(name) == ".s"
}
