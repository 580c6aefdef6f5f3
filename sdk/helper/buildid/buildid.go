// Package buildid identifies the build of gdask that an executable contains, without a number that anyone must increment.
package buildid

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// Module is the path of gdask's Go module.
const Module = "github.com/gdask/gdask"

// An ID identifies a build, as in "a38e42d8c1f0/sdk-5b1e09aa41". Its first part is the module's tag or commit, if
// that determines the source, and otherwise identifies the executable. Its second part is the digest of the SDK's
// source, if the linker was given [LinkerFlag]. The ID is empty if a peer does not report it.
type ID string

const (
	unknown          = "unknown"
	executablePrefix = "exe-"
)

// sourceDigest is set by the linker, and is empty after a plain "go build".
var sourceDigest string

var self = sync.OnceValue(func() ID {
	info, _ := debug.ReadBuildInfo()
	origin := moduleVersion(info)
	if origin == "" {
		origin = executableID()
	}
	return ID(strings.TrimSuffix(origin+"/"+sourceDigest, "/"))
})

// Self returns the build of this executable.
func Self() ID { return self() }

// Untagged is the version of a build that is not of a tagged commit.
const Untagged = "0.1.0"

// Release returns the version of gdask in this executable, such as "1.2.0". It comes from the tag, so a release needs no edit.
func Release() string {
	info, _ := debug.ReadBuildInfo()
	return releaseOf(info)
}

func releaseOf(info *debug.BuildInfo) string {
	if version, isTag := strings.CutPrefix(moduleVersion(info), "v"); isTag {
		return version
	}
	return Untagged
}

// SameEngine reports whether two builds are known to have the same SDK, which contains the worker's engine.
func (id ID) SameEngine(other ID) bool {
	return slices.ContainsFunc(strings.Split(string(id), "/"), func(part string) bool {
		return part != "" && part != unknown && slices.Contains(strings.Split(string(other), "/"), part)
	})
}

// Same is like [ID.SameEngine], but also tells apart two commits that differ only outside the SDK.
func (id ID) Same(other ID) bool {
	if id.version() != "" && other.version() != "" {
		return id.version() == other.version()
	}
	return id.SameEngine(other)
}

// version returns the tag or commit, or "" if that is unknown.
func (id ID) version() string {
	origin, _, _ := strings.Cut(string(id), "/")
	if origin == unknown || strings.HasPrefix(origin, executablePrefix) {
		return ""
	}
	return origin
}

// beforeCommit matches all but the commit in a pseudo-version, such as v0.0.0-20261224112834-03d529e31e82.
var beforeCommit = lazyregexp.New(`^.*[-.]\d{14}-`)

// moduleVersion returns the tag or commit of gdask's module, or "" if the compiled source may differ from it.
func moduleVersion(info *debug.BuildInfo) string {
	if info == nil {
		return ""
	}

	for _, m := range append(info.Deps, &info.Main) {
		isExact := m.Replace == nil && m.Version != "(devel)" && !strings.HasSuffix(m.Version, "+dirty")
		if m.Path == Module && isExact {
			return beforeCommit().ReplaceAllString(m.Version, "")
		}
	}
	return ""
}

// goBuildID matches the hashes of its inputs and content that Go writes into the first 32 KiB of an executable.
var goBuildID = lazyregexp.New(`(/[\w-]{20}){3}`)

// executableID identifies the running executable without reading all of it.
func executableID() string {
	f, err := os.Open("/proc/self/exe") // an upgrade may have replaced the file at its path
	if err != nil {
		path, _ := os.Executable() // Open fails for an empty path
		if f, err = os.Open(path); err != nil {
			return unknown
		}
	}
	defer func() { _ = f.Close() }()

	head, _ := io.ReadAll(io.LimitReader(f, 32<<10))
	found := goBuildID().Find(head)
	if found == nil {
		return unknown
	}
	return fmt.Sprintf("%s%.5x", executablePrefix, sha256.Sum256(found))
}
