package childexit

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestOOMKills_OwnCgroup(t *testing.T) {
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

func TestOOMKills_OnlyRecent(t *testing.T) {
	defer func(before func() []string) { OOMCounters = before }(OOMCounters)

	path := filepath.Join(t.TempDir(), "memory.events")
	OOMCounters = func() []string { return []string{path} }
	if err := os.WriteFile(path, []byte("oom 1\noom_kill 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for ago, want := range map[time.Duration]bool{0: true, OOMWindow + time.Second: true, 2*OOMWindow + time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			if got := OOMKillerRan(0, func() { <-time.After(ago) }); got != want {
				t.Errorf("a kill %v before the exit: got %v", ago, got)
			}
		})
	}
}
