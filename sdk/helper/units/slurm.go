package units

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// slurmTime matches optional days followed by up to three colon-separated numbers.
var slurmTime = lazyregexp.New(`^(?:([0-9]{1,5})-)?([0-9]{1,7})(?::([0-9]{1,7}))?(?::([0-9]{1,7}))?$`)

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

	unit := int64(60)
	if m[1] != "" || len(numbers) == 3 {
		unit = 60 * 60
	}

	days, _ := strconv.Atoi(m[1]) // 0 if empty
	seconds := int64(days) * 24 * 60 * 60
	for _, n := range numbers {
		seconds += int64(n) * unit
		unit /= 60
	}
	return time.Duration(min(seconds, math.MaxInt64/int64(time.Second))) * time.Second, true // 292 years at most
}
