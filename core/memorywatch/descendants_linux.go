package memorywatch

import (
	"os"
	"strconv"
	"strings"
)

// descendants returns the processes that one has started, those that they have started, and so on.
func descendants(pid int) (all []int) {
	directory := "/proc/" + strconv.Itoa(pid) + "/task/"
	threads, _ := os.ReadDir(directory)
	for _, thread := range threads {
		text, err := os.ReadFile(directory + thread.Name() + "/children")
		if err != nil {
			continue // the thread has ended
		}
		for field := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.Atoi(field); err == nil {
				all = append(append(all, child), descendants(child)...)
			}
		}
	}
	return all
}
