package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

	testArgs := append([]string{"--test-only"}, s.arguments()...)
	if _, err := run(ctx, jobEnvironment(m.config.environ(), nil), s.script(), "sbatch", testArgs...); err != nil {
		if _, pingErr := run(ctx, m.config.queryEnvironment(m.config.clusters()), "", "sinfo"); pingErr != nil {
			return clustermanager.Warning{Err: err}
		}
		return err
	}

	args := []string{"--noheader", "--format=%P|%a|%l"}
	userOptions := s.settings.allOptions()
	partition, isSet := partitionOptions.last(userOptions)
	if !isSet {
		partition = cmp.Or(s.settings.Partition, m.config.getenv("SBATCH_PARTITION"))
	}
	if partition != "" {
		args = append(args, "--partition="+partition)
	}

	out, err := run(ctx, m.config.queryEnvironment(m.config.clusters()), "", "sinfo", args...)
	if err != nil {
		return err
	}

	timeLimit := pool.TimeLimit
	if text, ok := timeOptions.last(userOptions); ok {
		timeLimit, _ = units.ParseSlurmTime(text) // already validated by sbatch
	}

	if m.config.request.NeedsTime && timeLimit > 0 && timeLimit < pool.TimeLimit {
		return &TimeLimitError{Source: "the configured sbatch option --time", Maximum: timeLimit, Wanted: pool.TimeLimit}
	}

	var problems []error
	for line := range strings.Lines(out) {
		f := strings.Split(strings.TrimSpace(line), "|")
		if len(f) != 3 {
			continue
		}
		name, isDefault := strings.CutSuffix(f[0], "*")
		if partition == "" && !isDefault {
			continue
		}

		problem := checkPartition(name, f[1], f[2], timeLimit)
		if problem == nil {
			return nil // one usable partition is enough
		}
		problems = append(problems, problem)
	}

	return errors.Join(problems...)
}

func checkPartition(name, state, limit string, wanted time.Duration) error {
	if state != "up" {
		return fmt.Errorf("partition %s is unavailable (%s); choose another partition or wait until it is up",
			name, state)
	}
	if maxTime, _ := units.ParseSlurmTime(limit); maxTime > 0 && wanted > maxTime {
		return &TimeLimitError{Source: "partition " + name, Maximum: maxTime, Wanted: wanted}
	}
	return nil
}
