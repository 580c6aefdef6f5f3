package machine

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// controlGroups holds the cgroups (v1 or v2) that may limit a process: its own and all
// their ancestors. The lowest limit applies.
type controlGroups struct {
	root   fs.FS    // root file system
	memory []string // directories with memory limits
	cpu    []string // directories with CPU quotas
}

// defaultMount is the usual cgroup mount point.
const defaultMount = "sys/fs/cgroup"

// findControlGroups returns the cgroups of the current process.
func findControlGroups(root fs.FS) controlGroups {
	g := controlGroups{root: root}
	groups := ownGroups(root)
	for _, m := range groupMounts(root) {
		for _, name := range m.controllers {
			dirs := m.dirs(groups[name])
			switch name {
			case unified:
				g.memory = append(g.memory, dirs...)
				g.cpu = append(g.cpu, dirs...)
			case "memory":
				g.memory = append(g.memory, dirs...)
			case "cpu":
				g.cpu = append(g.cpu, dirs...)
			}
		}
	}

	return g
}

// unified is the controller name used for cgroup v2, in which all controllers share one
// hierarchy.
const unified = ""

// ownGroups returns the current process's cgroup for each controller.
func ownGroups(root fs.FS) map[string]string {
	groups := make(map[string]string)
	for line := range strings.SplitSeq(read(root, "proc/self/cgroup"), "\n") {
		parts := strings.SplitN(line, ":", 3)
		if len(parts) < 3 {
			continue
		}
		for name := range strings.SplitSeq(parts[1], ",") {
			groups[name] = parts[2]
		}
	}
	return groups
}

// groupMount is a mounted cgroup hierarchy.
type groupMount struct {
	controllers []string
	top         string // cgroup at the root of the mount
	dir         string // mount point
}

// groupMounts returns the mounted hierarchies, or the usual defaults if mountinfo lists none.
func groupMounts(root fs.FS) (mounts []groupMount) {
	for line := range strings.SplitSeq(read(root, "proc/self/mountinfo"), "\n") {
		before, after, ok := strings.Cut(line, " - ")
		mount, fileSystem := strings.Fields(before), strings.Fields(after)
		if !ok || len(mount) < 5 || len(fileSystem) < 3 {
			continue
		}

		m := groupMount{top: mount[3], dir: strings.TrimPrefix(mount[4], "/")}
		switch fileSystem[0] {
		case "cgroup2":
			m.controllers = []string{unified}
		case "cgroup":
			m.controllers = strings.Split(fileSystem[2], ",")
		default:
			continue
		}

		mounts = append(mounts, m)
	}

	if len(mounts) == 0 {
		mounts = []groupMount{
			{controllers: []string{unified}, top: "/", dir: defaultMount},
			{controllers: []string{"memory"}, top: "/", dir: defaultMount + "/memory"},
			{controllers: []string{"cpu"}, top: "/", dir: defaultMount + "/cpu"},
		}
	}

	return mounts
}

// dirs returns the directories of a cgroup and all its ancestors. In a container the
// cgroup may be outside the mounted hierarchy, in which case the root of the mount is
// used.
func (m *groupMount) dirs(group string) (dirs []string) {
	relative, inside := strings.CutPrefix(path.Clean("/"+group), strings.TrimRight(m.top, "/"))
	if !inside || strings.HasPrefix(group, "/..") {
		relative = ""
	}

	for relative = path.Clean("/" + relative); ; relative = path.Dir(relative) {
		dirs = append(dirs, path.Join(m.dir, relative))
		if relative == "/" {
			return dirs
		}
	}
}

// limitCores caps cpus at the CPU quotas, rounded up to whole cores.
func (g controlGroups) limitCores(cpus int) int {
	cores := max(cpus, 1)
	for _, dir := range g.cpu {
		// cgroup v1 has a file for each number, and v2 has one for both.
		quota := readNumber(g.root, dir+"/cpu.cfs_quota_us")
		period := readNumber(g.root, dir+"/cpu.cfs_period_us")
		cores = withQuota(cores, quota, period)

		if f := strings.Fields(read(g.root, dir+"/cpu.max")); len(f) == 2 {
			cores = withQuota(cores, parseNumber(f[0]), parseNumber(f[1]))
		}
	}
	return cores
}

func withQuota(cores int, quota, period int64) int {
	if quota <= 0 || period <= 0 {
		return cores
	}
	return min(cores, max(1, int((quota+period-1)/period)))
}

// limitMemory caps limit, which is 0 if unknown, at the hard and soft memory limits.
func (g controlGroups) limitMemory(limit int64) int64 {
	for _, dir := range g.memory {
		for _, name := range []string{"memory.limit_in_bytes", "memory.soft_limit_in_bytes", "memory.max", "memory.high"} {
			limit = lowerLimit(limit, readNumber(g.root, dir+"/"+name))
		}
	}
	return limit
}

// lowerLimit returns the lower of two limits, where 0 means unlimited. In cgroup v1, a
// value near 1<<63 also means unlimited.
func lowerLimit(a, b int64) int64 {
	if b <= 0 || b >= 1<<62 || (a > 0 && a <= b) {
		return a
	}
	return b
}

// readNumber returns the number in a file, or 0 if it contains something else, such as "max".
func readNumber(fsys fs.FS, name string) int64 {
	return parseNumber(strings.TrimSpace(read(fsys, name)))
}

// read returns the contents of a file, or "" if it cannot be read.
func read(fsys fs.FS, name string) string {
	b, err := fs.ReadFile(fsys, name)
	if err != nil {
		return ""
	}
	return string(b)
}

func parseNumber(s string) int64 {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 0
	}
	return n
}
