package supervise

import (
	"bytes"
	"os"
	"strconv"
	"strings"
	"time"
)

// clockTick is the time unit in /proc/PID/stat.
const clockTick = 10 * time.Millisecond

// workOf reads the resource usage of a process and its children.
func workOf(pid int) work {
	w := work{threads: map[string]time.Duration{}}
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil { // not started yet, or already exited
		return w
	}

	afterName := string(stat[bytes.LastIndexByte(stat, ')')+1:])
	if fields := strings.Fields(afterName); len(fields) > 14 { // fields[0] is the state, field 3 in proc(5)
		w.faults = number(fields[9]) + number(fields[10])
		for _, ticks := range fields[11:15] {
			w.total += time.Duration(number(ticks)) * clockTick
		}
	}

	w.addThreads(strconv.Itoa(pid))
	return w
}

func number(s string) int {
	n, _ := strconv.Atoi(s)
	return n
}

// addThreads adds the threads of a process and its descendants.
func (w *work) addThreads(pid string) {
	threads, _ := os.ReadDir("/proc/" + pid + "/task")
	for _, t := range threads {
		if _, known := w.threads[t.Name()]; known {
			continue
		}

		dir := "/proc/" + pid + "/task/" + t.Name()
		times, _ := os.ReadFile(dir + "/schedstat") // run time and run queue wait, in ns
		fields := append(strings.Fields(string(times)), "0", "0")
		w.threads[t.Name()] = time.Duration(number(fields[0]) + number(fields[1]))

		children, _ := os.ReadFile(dir + "/children")
		for child := range strings.FieldsSeq(string(children)) {
			w.addThreads(child)
		}
	}
}
