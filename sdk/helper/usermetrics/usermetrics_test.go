package usermetrics

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestMetrics_NamesFromFunctions(t *testing.T) {
	for name, want := range map[string]string{
		"load":       "load",
		"gpu load %": "gpu_load__",
		"2nd-disk":   "_2nd_disk",
		"größe":      "gr__e",
		"a:b":        "a:b",
	} {
		m := Metric{Name: CleanName(name)}
		if err := m.Check(); m.Name != want || err != nil {
			t.Errorf("%q becomes %q, want %q; %v", name, m.Name, want, err)
		}
	}
}

func TestMetrics_HostileLabelsStayDistinct(t *testing.T) {
	all := []Metric{{Name: "m"}}
	for _, value := range []string{"", "\xfe", "\xff", `"\xff"`, "\x1b", `\x1b`} {
		all = append(all, Metric{Name: "m", Help: "\x1b\xff", Labels: map[string]string{"l": value}})
	}

	good, _ := Select(all[1:])
	if both, _ := Select(all); len(both) != len(good) {
		t.Error("an empty label and no label are different series")
	}

	seen := map[string]bool{}
	for _, m := range Merge(map[string][]Metric{"\r": good, `"\r"`: good}) {
		text := fmt.Sprint(m.Help, m.Labels)
		if seen[text] || !utf8.ValidString(text) || strings.ContainsAny(text, "\x1b\r") {
			t.Errorf("duplicate or unsafe series %q", text)
		}
		seen[text] = true
	}

	if len(seen) != 12 {
		t.Errorf("%d series, want 12", len(seen))
	}
}

func TestMetrics_LimitPerWorker(t *testing.T) {
	all := make([]Metric, maxMetrics+5)
	for i := range all {
		all[i].Name = fmt.Sprint("m", i)
	}
	if good, invalid := Select(all); len(good) != maxMetrics || len(invalid) != 1 {
		t.Errorf("%d metrics, %v", len(good), invalid)
	}
}
