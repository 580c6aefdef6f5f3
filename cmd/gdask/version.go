package main

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/wire"
)

// version is the release version, set by the linker (-X main.version).
var version = ""

// newestTestedDask is the newest Dask release that the tests run against.
const newestTestedDask = "2027.1.0"

func (a *app) versionCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version, commit and supported Dask releases",
		Args:  arguments(0, 0, ""),
		RunE: func(*cobra.Command, []string) error {
			info, _ := debug.ReadBuildInfo()
			b := describeBuild(versionText(), info)
			if asJSON {
				return operate.WriteJSON(a.out, b)
			}
			_, err := fmt.Fprint(a.out, b)
			return err
		},
	}

	addJSONFlag(cmd.Flags(), &asJSON)
	return cmd
}

// versionText returns the version set by the linker, falling back to the module version.
func versionText() string { return cmp.Or(version, gdask.Version()) }

// build describes the gdask executable.
type build struct {
	Version    string     `json:"version"`
	Build      buildid.ID `json:"build"`
	Commit     string     `json:"commit"`      // empty if unknown
	CommitTime *time.Time `json:"commit_time"` // null if unknown
	Modified   *bool      `json:"modified"`    // whether there were uncommitted changes; null if unknown
	SDK        string     `json:"sdk"`
	Go         string     `json:"go"`
	OS         string     `json:"os"`
	Arch       string     `json:"arch"`
	Dask       daskRange  `json:"dask"`
}

// daskRange is the range of Dask releases whose clients and workers can connect. Releases
// newer than NewestTested are also accepted.
type daskRange struct {
	Oldest       string `json:"oldest"`
	NewestTested string `json:"newest_tested"`
}

// String formats the build information. Scripts parse the first line, so its format must
// not change.
func (b build) String() string {
	commit := "unknown (built without Git information)"
	switch {
	case b.Commit == "" && tag().MatchString(b.Version):
		commit = "tag " + b.Version
	case b.Commit != "":
		commit = b.Commit
		if b.CommitTime != nil {
			commit += " from " + b.CommitTime.UTC().Format("2006-01-02 15:04:05 UTC")
		}
		if b.Modified != nil && *b.Modified {
			commit += ", with uncommitted changes"
		}
	}

	return fmt.Sprintf("gdask %s (sdk %s, %s, %s/%s)\ncommit: %s\nDask:   %s and newer; tested up to %s\nbuild:  %s\n",
		b.Version, b.SDK, b.Go, b.OS, b.Arch, commit, b.Dask.Oldest, b.Dask.NewestTested, b.Build)
}

// tag matches the version of a tagged commit.
var tag = lazyregexp.New(`^v\d+\.\d+\.\d+(-[a-z]+[.\d]*)?$`)

// pseudoVersion matches the version that Go assigns to an untagged commit, such as
// v0.0.0-20261224112834-03d529e31e82.
var pseudoVersion = lazyregexp.New(`[-.](\d{14})-([0-9a-f]{12})(?:\+.*)?$`)

// describeBuild interprets the executable's build information, which may be nil. A build
// from a clone records the commit. A build of a downloaded module records the version,
// which includes the commit if it is untagged.
func describeBuild(version string, info *debug.BuildInfo) build {
	b := build{
		Version: version,
		Build:   buildid.Self(),
		SDK:     buildid.Release(),
		Go:      runtime.Version(),
		OS:      runtime.GOOS,
		Arch:    runtime.GOARCH,
		Dask:    daskRange{Oldest: wire.OldestDask, NewestTested: newestTestedDask},
	}
	if tag().MatchString(version) { // a wheel may be built without Git's information
		b.SDK = version[1:]
	}
	if info == nil {
		return b
	}

	if parts := pseudoVersion().FindStringSubmatch(info.Main.Version); parts != nil {
		b.Commit = parts[2]
		b.CommitTime = parseTime("20060102150405", parts[1])
		modified := strings.HasSuffix(info.Main.Version, "+dirty")
		b.Modified = &modified
	}

	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.time":
			b.CommitTime = parseTime(time.RFC3339, s.Value)
		case "vcs.modified":
			modified := s.Value == "true"
			b.Modified = &modified
		}
	}

	return b
}

func parseTime(layout, text string) *time.Time {
	t, err := time.Parse(layout, text)
	if err != nil {
		return nil
	}
	return &t
}
