package slurm

import (
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// Jobs submitted together form one Slurm job array, so submitting a thousand takes as
// long as submitting one. The array's name contains the pool ID and the first job's ID,
// and the other IDs are derived from the array indexes: job-5, job-6 and job-8 become the
// array POOL.job-5+ with indexes 0, 1 and 3. A single job is not an array, and its name
// has no plus sign. All job IDs can therefore be recovered from Slurm.

// maxIndex is the highest array index in Slurm's default configuration.
const maxIndex = 1000

// jobName returns the Slurm name of a job, or of the array that starts with that job.
func jobName(pool, first string, isArray bool) string {
	if isArray {
		first += "+"
	}
	return pool + "." + first
}

// parseName returns the pool and job IDs for a Slurm job name and array index. index is
// "" for a job that is not in an array. Both results are "" for jobs not submitted by
// gdask, and for the entry without an index that Slurm lists once an array has no pending
// jobs.
func parseName(name, index string) (pool, id string) {
	pool, first, ok := strings.Cut(name, ".")
	first, isArray := strings.CutSuffix(first, "+")
	n, err := strconv.Atoi(index)
	hasIndex := err == nil
	if !ok || isArray != hasIndex {
		return "", ""
	}
	return pool, idAt(first, n)
}

// arrays groups jobs into arrays.
func arrays(jobs []clustermanager.Job) [][]clustermanager.Job {
	var all [][]clustermanager.Job
	for _, j := range jobs {
		if last := len(all) - 1; last >= 0 && indexOf(j.ID, all[last][0].ID) > 0 {
			all[last] = append(all[last], j)
		} else {
			all = append(all, []clustermanager.Job{j})
		}
	}
	return all
}

// indexOf returns a job's index in the array that starts with first, or -1 if it cannot
// be part of that array.
func indexOf(id, first string) int {
	if id == first {
		return 0
	}

	prefix, n, ok := splitNumber(id)
	firstPrefix, firstN, firstOK := splitNumber(first)
	if !ok || !firstOK || prefix != firstPrefix || n < firstN || n > firstN+maxIndex {
		return -1
	}
	return n - firstN
}

// idAt returns the ID of the job at index in the array that starts with first.
func idAt(first string, index int) string {
	prefix, n, ok := splitNumber(first)
	if !ok || index == 0 {
		return first
	}
	return prefix + strconv.Itoa(n+index)
}

// splitNumber splits an ID such as job-12 into "job-" and 12. ok reports whether the ID
// ends in a number.
func splitNumber(id string) (prefix string, n int, ok bool) {
	prefix = strings.TrimRight(id, "0123456789")
	digits := id[len(prefix):]
	n, err := strconv.Atoi(digits)
	return prefix, n, err == nil && strconv.Itoa(n) == digits // reject leading zeros
}
