package childexit

import "testing"

func TestKillsAreCountedInTheProcesssOwnContainer(t *testing.T) {
	for cgroups, first := range map[string]string{
		"0::/user.slice/user-5.slice\n": "/sys/fs/cgroup/user.slice/user-5.slice/memory.events",
		"0::/\n":                        "/sys/fs/cgroup/memory.events",
		"9:name=systemd:/\n4:memory:/docker/1a2b\n0::/\n": "/sys/fs/cgroup/memory/docker/1a2b/memory.oom_control",
		"11:cpu,cpuacct:/\n4:memory:/\n":                  "/sys/fs/cgroup/memory/memory.oom_control",
		"":                                                "/sys/fs/cgroup/memory.events",
	} {
		all := oomCountersOf(cgroups)
		if last := all[len(all)-1]; all[0] != first || last != "/proc/vmstat" {
			t.Errorf("%q: %q", cgroups, all)
		}
	}
}
