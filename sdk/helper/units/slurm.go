package units

import (
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// slurmTime matches optional days followed by up to three colon-separated numbers.
var slurmTime = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(?:([0-9]{1,5})-)?([0-9]{1,7})(?::([0-9]{1,7}))?(?::([0-9]{1,7}))?$`)
})

// ParseSlurmTime parses a job time limit in Slurm's formats, such as 30, 90:00, 04:00:00,
// 1-12 and 1-12:00:00. A single number means minutes, and two mean minutes and seconds.
// UNLIMITED and INFINITE yield 0. For any other string, ok is false.
func ParseSlurmTime(text string) (limit time.Duration, ok bool) {
	if strings.EqualFold(text, "unlimited") || strings.EqualFold(text, "infinite") {
		return 0, true
	}
	m := slurmTime().FindStringSubmatch(text)
	if m == nil {
		return 0, false
	}
	var numbers []int
	for _, digits := range m[2:] {
		if digits != "" {
			n, _ := strconv.Atoi(digits) // too short to overflow
			numbers = append(numbers, n)
		}
	}
	largest := time.Minute
	if m[1] != "" || len(numbers) == 3 {
		largest = time.Hour
	}
	days, _ := strconv.Atoi(m[1]) // 0 if empty
	limit = time.Duration(days) * 24 * time.Hour
	for i, unit := 0, largest; i < len(numbers); i, unit = i+1, unit/60 {
		limit += time.Duration(numbers[i]) * unit
	}
	return limit, true
}
