package machine

import (
	"fmt"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/units"
)

// MinMemoryLimit is the smallest memory limit allowed for a worker. An idle worker uses
// about 25 MiB, so a limit close to that would cause an endless restart loop.
const MinMemoryLimit = 64 << 20

// MemoryLimit returns the memory limit in bytes for each of n workers, or 0 for no limit.
// The text argument is the user's setting:
//
//   - "" or "auto": an equal share of the machine's memory
//   - "0" or "none": no limit
//   - a number up to 1 or a percentage, such as "0.5" or "50%": a fraction of the
//     machine's memory
//   - a larger number: bytes
//   - a number with a unit: "1GiB", "500 MB", "2e3 k"
//
// A limit above the machine's memory is capped, and lowered is set to true. A limit below
// [MinMemoryLimit] is an error.
func MemoryLimit(text string, n int, m Capacity) (limit int64, lowered bool, err error) {
	return memoryLimit(text, m.Memory/int64(max(n, 1)), m)
}

// MemoryLimitByThreads is like [MemoryLimit], for workers that may share the machine with
// others. With "auto", memory is proportional to threads: a worker with a quarter of the
// cores gets a quarter of the memory, but never more than an equal share.
func MemoryLimitByThreads(text string, n, threads int, m Capacity) (limit int64, lowered bool, err error) {
	share := min(1/float64(max(n, 1)), float64(threads)/float64(max(m.Cores, 1)))
	return memoryLimit(text, int64(share*float64(m.Memory)), m)
}

func memoryLimit(text string, share int64, m Capacity) (limit int64, lowered bool, err error) {
	text = strings.TrimSpace(text)
	switch strings.ToLower(text) {
	case "", "auto":
		return share, false, nil
	case "none":
		return 0, false, nil
	}

	fraction, err := units.ParseFraction(text)
	switch {
	case err == nil && fraction >= 0 && fraction <= 1:
		limit = int64(fraction * float64(m.Memory))
		return limit, false, checkMinimum(text, limit)
	case strings.HasSuffix(text, "%"):
		return 0, false, fmt.Errorf("invalid percentage %q: must be between 0%% and 100%%", text)
	}

	limit, err = units.ParseBytes(text)
	if err != nil {
		return 0, false, err
	}
	if m.Memory > 0 && limit > m.Memory {
		return m.Memory, true, nil
	}
	return limit, false, checkMinimum(text, limit)
}

// checkMinimum rejects limits below MinMemoryLimit. For a number without a unit, it
// suggests the smallest unit that would make it valid.
func checkMinimum(text string, limit int64) error {
	if limit == 0 || limit >= MinMemoryLimit {
		return nil
	}

	hint := ""
	if x, err := units.ParseNumber(text); err == nil && x > 1 {
		for _, unit := range []string{"KiB", "MiB", "GiB"} {
			if n, err := units.ParseBytes(text + unit); err == nil && n >= MinMemoryLimit {
				hint = fmt.Sprintf("; did you mean %q?", text+unit)
				break
			}
		}
	}

	return fmt.Errorf("%q is only %s, but a worker needs at least %s%s",
		text, units.FormatBytes(limit), units.FormatBytes(MinMemoryLimit), hint)
}

// WarnIfLowered logs that a worker's memory limit is lower than the user requested.
func WarnIfLowered(l hclog.Logger, requested string, limit int64) {
	l.Warn("memory limit capped at the machine's memory", "asked", requested, "limit", units.FormatBytes(limit))
}

// WarnIfOvercommitted logs a warning if the workers' combined memory limits exceed the machine's memory.
func (m Capacity) WarnIfOvercommitted(l hclog.Logger, total int64) {
	if m.Memory > 0 && total > m.Memory {
		l.Warn("combined worker memory limits exceed the machine's memory; lower them or start fewer workers to avoid OOM kills",
			"limits", units.FormatBytes(total), "machine", units.FormatBytes(m.Memory))
	}
}
