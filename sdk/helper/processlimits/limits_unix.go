//go:build unix

package processlimits

import (
	"fmt"
	"maps"
	"math"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// A resource is a limit, and how the shell's ulimit command names and counts it.
type resource struct {
	id   int
	flag rune
	unit int64
}

const (
	block    = 512
	kibibyte = 1024
)

var resources = map[string]resource{
	"as":      {unix.RLIMIT_AS, 'v', kibibyte},
	"core":    {unix.RLIMIT_CORE, 'c', block},
	"cpu":     {unix.RLIMIT_CPU, 't', 1},
	"data":    {unix.RLIMIT_DATA, 'd', kibibyte},
	"fsize":   {unix.RLIMIT_FSIZE, 'f', block},
	"memlock": {unix.RLIMIT_MEMLOCK, 'l', kibibyte},
	"nofile":  {unix.RLIMIT_NOFILE, 'n', 1},
	"nproc":   {unix.RLIMIT_NPROC, 'u', 1},
	"stack":   {unix.RLIMIT_STACK, 's', kibibyte},
}

// Current returns the limits that children of this process inherit, as of the first call.
func Current() Limits { return maps.Clone(current()) }

var current = sync.OnceValue(func() Limits {
	l := Limits{}
	for name, r := range resources {
		var limit syscall.Rlimit
		if err := syscall.Getrlimit(r.id, &limit); err == nil {
			l[name] = int64(min(limit.Cur, math.MaxInt64))
			l[Hard+name] = int64(min(limit.Max, math.MaxInt64))
		}
	}

	priority, _ := syscall.Getpriority(syscall.PRIO_PROCESS, 0) // cannot fail for this process
	if runtime.GOOS == "linux" {
		priority = 20 - priority // the system call avoids negative results
	}
	l[Nice] = int64(priority)

	// Go raises its own file limit and restores it only in children, and reading the umask would briefly change it
	// for all threads.
	output, _ := runShell("umask; ulimit -Sn") // without a shell, the umask is unknown

	var umask, files int64
	count, _ := fmt.Sscanf(string(output), "%o\n%d", &umask, &files)
	if count >= 1 {
		l[Umask] = umask
	}
	if count == 2 {
		l["nofile"] = files
	}
	return l
})

// Changes returns what [Limits.ForkExec] must change for a child to get as close to l as possible, and describes
// what is out of reach. If useRoot is set, a privileged process goes beyond its own hard limits and priority.
func (l Limits) Changes(useRoot bool) (changes Limits, refused []string) {
	own := current()
	permitted := func(name string, value int64) bool { return useRoot && canSet(name, value) }

	changes = maps.Clone(l)
	if nice, ok := l[Nice]; ok && nice < own[Nice] && !permitted(Nice, nice) {
		refused = append(refused, fmt.Sprintf("niceness %d instead of %d", own[Nice], nice))
		delete(changes, Nice)
	}

	for name := range resources {
		ceiling := own[Hard+name]
		needed := max(l[name], l[Hard+name])
		if needed <= ceiling {
			continue
		}
		if permitted(Hard+name, needed) {
			changes[Hard+name] = needed
			continue
		}

		delete(changes, Hard+name)
		subject := Hard + name
		if l[name] > ceiling {
			changes[name] = ceiling
			subject = name
		}
		refused = append(refused, fmt.Sprintf("%s limit %d instead of %s", subject, ceiling, format(l[subject])))
	}

	maps.DeleteFunc(changes, func(name string, value int64) bool {
		inherited, known := own[name]
		return known && value == inherited
	})
	slices.Sort(refused)
	return changes, refused
}

var probes sync.Map // results of canSet

// canSet tries a value in a child, since the permission depends on capabilities and system settings.
func canSet(name string, value int64) bool {
	script := Limits{name: value}.script()
	allowed, known := probes.Load(script)
	if !known {
		output, err := runShell(script, "sh", "true")
		allowed = err == nil && len(output) == 0 // nice only prints a warning
		probes.Store(script, allowed)
	}
	return allowed.(bool)
}

func runShell(args ...string) ([]byte, error) {
	shell := exec.Command("/bin/sh", append([]string{"-c"}, args...)...)
	shell.Env = []string{}
	shell.Dir = "/"
	return shell.CombinedOutput()
}

func format(limit int64) string {
	if limit == math.MaxInt64 {
		return "unlimited"
	}
	return strconv.FormatInt(limit, 10)
}
