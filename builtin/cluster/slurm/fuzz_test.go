package slurm

import (
	"strconv"
	"testing"
	"time"
)

func FuzzParseJob(f *testing.F) {
	f.Add("12_3|FAILED|0:9|1700000000|node1|NonZeroExitCode|pool.job-4+|")
	f.Add("7|COMPLETING|35072|N/A|n/a|ReqNodeNotAvail, UnavailableNodes:a|x|y|")
	f.Fuzz(func(t *testing.T, line string) {
		if j, ok := parseJob(line); ok && j.jobStatus(time.Unix(0, 0)).State == "" {
			t.Errorf("job %+v has no state", j)
		}
	})
}

// Each job of an array must be recognized by the name and index that squeue prints.
func FuzzJobNames(f *testing.F) {
	f.Add("job-", uint32(9), uint16(2))

	f.Fuzz(func(t *testing.T, prefix string, n uint32, offset uint16) {
		first := prefix + strconv.Itoa(int(n))
		id := prefix + strconv.Itoa(int(n)+int(offset))
		if index := indexOf(id, first); index >= 0 {
			if pool, got := parseName(jobName("pool", first, true), strconv.Itoa(index)); pool != "pool" || got != id {
				t.Errorf("job %q in the array of %q is read as %q of %q", id, first, got, pool)
			}
		}
	})
}

func FuzzParseOption(f *testing.F) {
	for _, s := range []string{"--mem=4G", "--part 'a b'", "-Hc4", "-", `--comment="`} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, text string) {
		for _, o := range parseOption(text) {
			if len(o.value) > 3*len(text) { // an invalid byte may become U+FFFD
				t.Errorf("%q has the value %q", text, o.value)
			}
		}
	})
}
