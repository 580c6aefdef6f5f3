package slurm

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/units"
)

// sizeOptions returns overrides for the user's options that request too little for a task. They
// have the same names, because sbatch rejects combinations such as --mem with --mem-per-cpu.
func (r *Request) sizeOptions(user []option, pool clustermanager.Pool) []string {
	options, gpus := r.gpuOptions(user, r.GPUs[pool.Name], false)
	multiples := map[string]int{"cpus-per-gpu": gpus, "mem-per-gpu": gpus, "mem-per-cpu": pool.Threads}

	// ensure returns the job's total, which it raises to wanted if it is below needed.
	ensure := func(name string, value, needed, wanted int) int {
		n := max(multiples[name], 1)
		if value > 0 && value*n < min(needed, wanted) {
			value = (wanted + n - 1) / n
			options = append(options, fmt.Sprintf("--%s=%d", name, value))
		}
		return value * n
	}

	if o, ok := cpuOptions.lastOption(user); ok {
		cpus, _ := strconv.Atoi(o.value) // sbatch reports invalid values
		multiples["mem-per-cpu"] = ensure(o.name, cpus, r.Threads, pool.Threads)
	}

	hasMemory := pool.Memory > 0
	pool.Memory = cmp.Or(pool.Memory, r.Memory)
	if o, ok := memoryOptions.lastOption(user); ok {
		ensure(o.name, parseMebibytes(o.value), int(r.Memory>>20), int(pool.JobMemory()>>20))
	} else if !hasMemory && r.Memory > 0 {
		options = append(options, fmt.Sprintf("--mem=%d", pool.JobMemory()>>20))
	}

	text, _ := timeOptions.last(user)
	limit, _ := units.ParseSlurmTime(text)
	ensure("time", wholeMinutes(limit), wholeMinutes(r.TaskTime), wholeMinutes(pool.TimeLimit))
	return options
}

// gpuOptions returns the options that give a job at least or exactly the needed GPUs, and how many it then has.
func (r *Request) gpuOptions(user []option, needed int, isExact bool) (options []string, count int) {
	valueOf := func(name string) string {
		value, _ := optionKind{names: []string{name}}.last(user)
		return cmp.Or(value, lookup(r.Environ, "SBATCH_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))))
	}

	for _, name := range []string{"gres", "gpus", "gpus-per-node", "gpus-per-task", "gpus-per-socket"} {
		entries := strings.Split(valueOf(name), ",")
		i := slices.IndexFunc(entries, func(e string) bool { return e != "" && (name != "gres" || isGPU(e)) })
		if i < 0 {
			continue
		}

		// The count follows the type, as in gpu:a100:2, and defaults to 1.
		prefix := entries[i][:strings.LastIndex(entries[i], ":")+1]
		n, err := strconv.Atoi(entries[i][len(prefix):])
		if err != nil {
			prefix = entries[i] + ":"
			n = 1
		}

		count = max(count, n, needed)
		if n < needed || (isExact && n > needed) {
			entries[i] = prefix + strconv.Itoa(needed)
			options = append(options, "--"+name+"="+strings.Join(entries, ","))
		}
	}

	if count < needed { // a second --gres replaces the first
		others := slices.DeleteFunc(strings.Split(valueOf("gres"), ","), func(e string) bool { return e == "" || strings.EqualFold(e, "none") })
		return []string{"--gres=" + strings.Join(append(others, "gpu:"+strconv.Itoa(needed)), ",")}, needed
	}
	return options, count
}

// isGPU reports whether an entry of --gres, name[:type][:count], requests GPUs. Sites also have names such as gpumem.
func isGPU(entry string) bool {
	entry = strings.TrimPrefix(strings.TrimPrefix(entry, "gres:"), "gres/")
	name, _, _ := strings.Cut(entry, ":")
	return name == "gpu"
}

// parseMebibytes parses an sbatch size, such as 512 or 4G. It returns 0 if the text is invalid.
func parseMebibytes(text string) int {
	if n, err := strconv.Atoi(text); err == nil {
		return n
	}

	bytes, _ := units.ParseBytes(strings.TrimSuffix(strings.ToUpper(text), "B") + "iB")
	return int(bytes >> 20)
}

func wholeMinutes(d time.Duration) int { return int(math.Ceil(d.Minutes())) }
