package worker

import (
	"maps"
	"os"
	"slices"
	"strings"
)

// inheritedState holds the attributes of this process that its children inherit, by their
// descriptions. The attributes in /proc are absent on systems without it.
type inheritedState map[string]string

func readInheritedState() inheritedState {
	state := inheritedState{}
	state["the working directory"], _ = os.Getwd()

	files := map[string]string{"a resource limit": "limits", "the control group": "cgroup"}
	for description, name := range files {
		content, _ := os.ReadFile("/proc/self/" + name)
		state[description] = string(content)
	}

	fields := map[string]string{
		"Umask":             "the umask",
		"Uid":               "the user",
		"Gid":               "the group",
		"NoNewPrivs":        "the privileges",
		"Seccomp_filters":   "the seccomp filters",
		"Cpus_allowed_list": "the CPU affinity",
	}

	status, _ := os.ReadFile("/proc/self/status")
	for line := range strings.Lines(string(status)) {
		name, value, _ := strings.Cut(line, ":")
		if description, ok := fields[name]; ok {
			state[description] = value
		}
	}
	return state
}

// firstChange describes an attribute that has changed since s was read, or returns "".
func (s inheritedState) firstChange() string {
	now := readInheritedState()
	for _, description := range slices.Sorted(maps.Keys(s)) {
		if now[description] != s[description] {
			return description
		}
	}
	return ""
}
