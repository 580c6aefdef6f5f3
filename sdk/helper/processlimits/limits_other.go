//go:build !unix

package processlimits

import "os/exec"

// Current returns nil, because this platform has no such limits.
func Current() Limits { return nil }

// Changes returns nothing, because this platform cannot run commands.
func (l Limits) Changes(bool) (changes Limits, refused []string) { return nil, nil }

// Apply does nothing on this platform.
func (l Limits) Apply(*exec.Cmd) {}
