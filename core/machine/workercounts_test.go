package machine

import (
	"strings"
	"testing"
)

func TestCounts_DivideCores(t *testing.T) {
	want := map[int]Counts{
		1: {1, 1}, 2: {2, 1}, 3: {3, 1}, 4: {4, 1}, 5: {5, 1}, 6: {3, 2}, 7: {7, 1}, 8: {4, 2}, 9: {3, 3},
		10: {5, 2}, 12: {4, 3}, 13: {13, 1}, 16: {4, 4}, 20: {5, 4}, 24: {6, 4}, 32: {8, 4}, 36: {6, 6},
		48: {8, 6}, 64: {8, 8}, 96: {12, 8}, 128: {16, 8},
	}
	for cores, w := range want {
		if got, err := WorkersFor(cores, 0, 0, true); err != nil || got != w {
			t.Errorf("%d cores: %v, %v; want %v", cores, got, err, w)
		}
	}
}

func TestCounts_KeepExplicitValues(t *testing.T) {
	for _, c := range []struct {
		name             string
		cores            int
		workers, threads int
		processes        bool
		want             Counts
	}{
		{"threads only mode", 8, 0, 0, false, Counts{1, 8}},
		{"threads given", 8, 0, 3, true, Counts{2, 3}},
		{"more threads than cores", 2, 0, 3, true, Counts{1, 3}},
		{"threads given in threads only mode", 8, 0, 3, false, Counts{1, 3}},
		{"workers given", 8, 3, 0, true, Counts{3, 3}},
		{"workers given in threads only mode", 8, 2, 0, false, Counts{2, 4}},
		{"more workers than cores", 2, 5, 0, true, Counts{5, 1}},
		{"both", 2, 5, 7, true, Counts{5, 7}},
		{"no core known", 0, 0, 0, true, Counts{1, 1}},
	} {
		if got, err := WorkersFor(c.cores, c.workers, c.threads, c.processes); err != nil || got != c.want {
			t.Errorf("%s: %v, %v; want %v", c.name, got, err, c.want)
		}
	}

	for _, bad := range [][2]int{{-1, 0}, {0, -1}, {1, -2}} {
		if got, err := WorkersFor(4, bad[0], bad[1], true); err == nil {
			t.Errorf("counts %v accepted as %v", bad, got)
		}
	}
}

func TestMemoryLimit(t *testing.T) {
	m := Capacity{Memory: 8 << 30}
	for _, c := range []struct {
		text    string
		n       int
		want    int64
		clamped bool
	}{
		{"", 4, 2 << 30, false}, {"auto", 3, (8 << 30) / 3, false}, {"auto", 0, 8 << 30, false},
		{"0", 2, 0, false}, {"none", 2, 0, false}, {"0.5", 2, 4 << 30, false},
		{"1", 2, 8 << 30, false}, {"1.0", 2, 8 << 30, false}, {"1e9", 2, 1e9, false},
		{"1GiB", 2, 1 << 30, false}, {"100 GB", 2, 8 << 30, true},
		{"50%", 2, 4 << 30, false}, {"50 %", 1, 4 << 30, false}, {"0,5", 1, 4 << 30, false}, {"1,5 GB", 1, 15e8, false},
	} {
		got, clamped, err := MemoryLimit(c.text, c.n, m)
		if err != nil || got != c.want || clamped != c.clamped {
			t.Errorf("%q of %d: %d, %v, %v; want %d, %v", c.text, c.n, got, clamped, err, c.want, c.clamped)
		}
	}

	for text, want := range map[string]string{
		"1.5":     `"1.5" is only 1 B, but a worker needs at least 64.00 MiB; did you mean "1.5GiB"?`,
		"512":     `did you mean "512MiB"?`,
		"2000000": `did you mean "2000000KiB"?`,
		"63MiB":   `"63MiB" is only 63.00 MiB, but a worker needs at least 64.00 MiB`,
		"0.001":   `"0.001" is only 8.19 MiB, but`,
	} {
		if got, _, err := MemoryLimit(text, 1, m); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %d, %v; want an error with %q", text, got, err, want)
		}
	}

	if got, _, err := MemoryLimit("64MiB", 1, m); err != nil || got != MinMemoryLimit {
		t.Errorf("the smallest limit: %d, %v", got, err)
	}

	for _, bad := range []string{"abc", "-1", "-0.5", "1XiB", "1e30", "nan", "150%", "1,000"} {
		if got, _, err := MemoryLimit(bad, 1, m); err == nil {
			t.Errorf("%q accepted as %d", bad, got)
		}
	}
}

// A worker with fewer threads than the machine has cores gets proportionally less memory.
func TestMemoryLimit_Threads(t *testing.T) {
	m := Capacity{Cores: 8, Memory: 8 << 30}
	for threads, want := range map[int]int64{1: 1 << 30, 2: 2 << 30, 8: 8 << 30, 20: 8 << 30} {
		if got, clamped, err := MemoryLimitByThreads("auto", 1, threads, m); err != nil || got != want || clamped {
			t.Errorf("%d threads: %d, %v, %v", threads, got, clamped, err)
		}
	}
	if got, _, err := MemoryLimitByThreads("auto", 16, 1, m); err != nil || got != 1<<29 {
		t.Errorf("more workers than cores: %d, %v", got, err)
	}
	if got, _, err := MemoryLimitByThreads("0.5", 1, 1, m); err != nil || got != 4<<30 {
		t.Errorf("half: %d, %v", got, err)
	}
	if got, clamped, err := MemoryLimitByThreads("9GiB", 1, 1, m); err != nil || got != 8<<30 || !clamped {
		t.Errorf("too much: %d, %v, %v", got, clamped, err)
	}
}
