package slurm

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// These match the output of scontrol, as in "Nodes=n[1-2] CPU_IDs=0 Mem=256 GRES=gpu:a100:2(IDX:0-1)".
var (
	nodeDetails    = lazyregexp.New(`(?m)^\s+Nodes=(\S+) .* GRES=(\S*)`)
	gpuCount       = lazyregexp.New(`(?:^|,)gpu(?::[^:,(]+)?:(\d+)\(`)
	perNodeRequest = lazyregexp.New(`\sTresPerNode=\S*\bgpu\b`)
)

// AllocatedGPUs returns how many GPUs every node has in the Slurm job that a process with this environment runs in.
func AllocatedGPUs(ctx context.Context, getenv func(name string) string) int {
	if job := getenv("SLURM_JOB_ID"); job != "" {
		counts, _, err := jobGPUs(ctx, job)
		if err == nil && len(counts) > 0 {
			return slices.Min(slices.Collect(maps.Values(counts)))
		}
	}

	// The variables are a fallback: they describe only the first node, and salloc often sets neither.
	perNode := cmp.Or(getenv("SLURM_GPUS_ON_NODE"), getenv("SLURM_GPUS_PER_NODE"))
	count, _ := strconv.Atoi(perNode[strings.LastIndexByte(perNode, ':')+1:]) // may follow a type
	return count
}

// gpusToRequest returns how many GPUs the step on each node must request. Otherwise it inherits the job's request,
// which is right only if that is per node: Slurm refuses a total, and gives one task's share or, with --exclusive, none.
func (a *allocation) gpusToRequest(ctx context.Context) (map[string]int, error) {
	for _, text := range a.config.Options {
		for _, o := range parseOption(text) {
			if o.name == "gres" || strings.HasPrefix(o.name, "gpus") {
				return map[string]int{}, nil
			}
		}
	}

	counts, isPerNode, err := jobGPUs(ctx, a.job)
	if isPerNode {
		clear(counts)
	}
	return counts, err
}

// jobGPUs returns the number of GPUs that a job has on each node, and whether it requested them per node.
// The map is empty if the job has none.
func jobGPUs(ctx context.Context, job string) (counts map[string]int, isPerNode bool, err error) {
	env := new(config).queryEnvironment("")
	out, err := run(ctx, env, "scontrol", "--details", "show", "job", job)
	if err != nil {
		return nil, false, err
	}

	// One task of a job array has the ID of the whole array, for which scontrol shows all tasks.
	_, out, _ = strings.Cut("\n"+out, "\nJobId="+job+" ")
	out, _, _ = strings.Cut(out, "\nJobId=")

	lists := map[int][]string{} // of nodes, by their number of GPUs
	for _, line := range nodeDetails().FindAllStringSubmatch(out, -1) {
		total := 0
		for _, entry := range gpuCount().FindAllStringSubmatch(line[2], -1) {
			n, _ := strconv.Atoi(entry[1])
			total += n
		}
		lists[total] = append(lists[total], line[1])
	}

	counts = map[string]int{}
	for total, list := range lists {
		if total == 0 && len(lists) == 1 {
			break
		}

		nodes, err := run(ctx, env, "scontrol", "show", "hostnames", strings.Join(list, ","))
		if err != nil {
			return nil, false, err
		}
		for node := range strings.FieldsSeq(nodes) {
			counts[node] = total
		}
	}
	return counts, perNodeRequest().MatchString(out), nil
}
