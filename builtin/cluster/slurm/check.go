package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/units"
)

// Check implements clustermanager.Checker. It validates a job with sbatch, and then
// checks the partition's state and time limit, which sbatch does not.
func (m *manager) Check(ctx context.Context, pool clustermanager.Pool) error {
	s, err := m.submission(pool, []clustermanager.Job{{ID: "check"}})
	if err != nil {
		return err
	}

	userOptions := s.settings.allOptions()
	if err := m.config.request.checkSizes(userOptions); err != nil {
		return err
	}

	testArgs := append([]string{"--test-only"}, s.arguments()...)
	_, refusal := runIn(ctx, m.config.request.jobDirectory(), jobEnvironment(m.config.environ(), nil), s.script(), "sbatch", testArgs...)

	args := []string{"--noheader", "--format=%P|%a|%l|%T"}
	partition, isSet := partitionOptions.last(userOptions)
	if !isSet {
		partition = cmp.Or(s.settings.Partition, m.config.getenv("SBATCH_PARTITION"))
	}
	if partition != "" {
		args = append(args, "--partition="+partition)
	}

	out, err := run(ctx, m.config.queryEnvironment(m.config.clusters()), "sinfo", args...)
	if err != nil && refusal != nil {
		return clustermanager.Warning{Err: refusal}
	}
	if err != nil {
		return err
	}

	timeLimit := pool.TimeLimit
	if text, ok := timeOptions.last(userOptions); ok {
		timeLimit, _ = units.ParseSlurmTime(text) // already validated by sbatch
	}

	if pool.TimeLimit == m.config.request.JobTime && timeLimit > 0 && timeLimit < pool.TimeLimit {
		return &TimeLimitError{Source: "the configured sbatch option --time", Maximum: timeLimit, Wanted: pool.TimeLimit}
	}

	problems := []error{refusal}
	previous := ""
	for line := range strings.Lines(out) {
		f := strings.Split(strings.TrimSpace(line), "|")
		if len(f) < 3 {
			continue
		}
		name, isDefault := strings.CutSuffix(f[0], "*")
		if partition == "" && !isDefault {
			continue
		}

		// There is a line for each state of the nodes. If none is usable, sbatch calls them too small.
		state := f[1]
		nodes := f[len(f)-1]
		isUnusable := strings.HasPrefix(nodes, "drain") || strings.HasPrefix(nodes, "down")
		if isUnusable && refusal != nil && strings.Contains(refusal.Error(), "node configuration") {
			state = "all nodes are drained or down"
		}

		problem := checkPartition(name, state, f[2], timeLimit)
		if problem == nil {
			return refusal // one usable partition is enough
		}
		if name != previous {
			problems = append(problems, problem)
		}
		previous = name
	}

	return errors.Join(problems...)
}

func checkPartition(name, state, limit string, wanted time.Duration) error {
	if maxTime, _ := units.ParseSlurmTime(limit); maxTime > 0 && wanted > maxTime {
		return &TimeLimitError{Source: "partition " + name, Maximum: maxTime, Wanted: wanted}
	}
	if state != "up" {
		return fmt.Errorf("partition %s is unavailable (%s); choose another partition or wait until it is up",
			name, state)
	}
	return nil
}

// connectionFailures are the messages after which it is unknown whether the controller has acted.
var connectionFailures = []string{
	"Unable to contact slurm controller", "Socket timed out", "Zero Bytes were transmitted", "Communication connection failure",
	"backup controller in standby", "temporarily",
}

// IsTemporary reports whether an error of Check passes without a change to the jobs.
func IsTemporary(err error) bool {
	causes := []string{"MaxSubmit", "GrpSubmit", "(inactive or drain)", "(down, drained or reserved)", "wait until it is up"}
	return slices.ContainsFunc(append(causes, connectionFailures...), func(cause string) bool { return strings.Contains(err.Error(), cause) })
}
