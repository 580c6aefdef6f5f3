package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk"
)

// config is the schema of plugins.cluster.slurm.config.
type config struct {
	jobSettings

	Pools        map[string]jobSettings `json:"pools" doc:"per-pool settings, keyed by pool name; unset fields inherit the top-level values, and options and prologue are appended to the top-level lists"`
	LogDirectory string                 `json:"log-directory" doc:"directory for job output, on a file system shared by the nodes and this machine, or /dev/null to discard it; defaults to gdask/slurm in the user's cache directory, such as ~/.cache"`
	PollInterval time.Duration          `json:"poll-interval" default:"1m" doc:"time between squeue calls while nothing changes; calls are more frequent just after a job is submitted or cancelled, or its worker disconnects"`

	request Request
}

// jobSettings holds a pool's job settings that gdask cannot derive from the worker options.
type jobSettings struct {
	Partition  string   `json:"partition" doc:"partition, or comma-separated list of partitions; defaults to Slurm's default partition"`
	Account    string   `json:"account" doc:"account to charge the jobs to; defaults to Slurm's default account"`
	QOS        string   `json:"qos" doc:"quality of service; defaults to Slurm's default QOS"`
	Constraint string   `json:"constraint" doc:"required node features"`
	Options    []string `json:"options" doc:"additional sbatch options, such as --gres=gpu:1; they override the options that gdask sets"`
	Prologue   []string `json:"prologue" doc:"bash commands to run before the worker starts, such as module load cuda"`
	Executable string   `json:"executable" doc:"path to this program on the nodes; defaults to its path on this machine"`
}

func (c *config) check() error {
	errs := []error{c.jobSettings.check()}
	for name, s := range c.Pools {
		err := s.check()
		if _, hasCluster := clusterOptions.last(s.allOptions()); hasCluster {
			err = errors.Join(err, sdk.FieldErrorf("options",
				"the Slurm cluster cannot be set per pool; set it in the top-level options"))
		}
		if err != nil {
			errs = append(errs, sdk.FieldErrorf("pools."+name, "%w", err))
		}
	}

	if c.PollInterval < 0 {
		errs = append(errs, sdk.FieldErrorf("poll-interval", "%v must not be negative", c.PollInterval))
	}
	if c.LogDirectory != "" && !filepath.IsAbs(c.LogDirectory) {
		errs = append(errs, sdk.FieldErrorf("log-directory", "%q is not an absolute path; it must start with /",
			c.LogDirectory))
	}
	return errors.Join(errs...)
}

func (s *jobSettings) check() error {
	var errs []error
	for i, o := range s.Options {
		if !strings.HasPrefix(strings.TrimSpace(o), "-") {
			advice := "options start with -, as in --gres=gpu:1"
			if i > 0 {
				advice += fmt.Sprintf("; if it is the value of the previous option, write %q", s.Options[i-1]+" "+o)
			}
			errs = append(errs, sdk.FieldErrorf("options", "%q is not an sbatch option; %s", o, advice))
			continue
		}

		for _, parsed := range parseOption(o) {
			if hint := hintForOption(parsed); hint != "" {
				errs = append(errs, sdk.FieldErrorf("options", "%q is reserved by gdask; remove it: %s", o, hint))
			}
		}
	}

	if s.Executable != "" && !filepath.IsAbs(s.Executable) {
		errs = append(errs, sdk.FieldErrorf("executable", "%q is not an absolute path; it must start with /",
			s.Executable))
	}
	return errors.Join(errs...)
}

// optionWords splits an option into arguments. It accepts both "--account physics" and
// "--account=physics".
func optionWords(option string) []string {
	option = strings.TrimSpace(option)
	name, value, found := strings.Cut(option, " ")
	if !found || strings.Contains(name, "=") {
		return []string{option}
	}
	return []string{name, strings.TrimSpace(value)}
}

// settingsOf returns the job settings for a pool.
func (c *config) settingsOf(pool string) jobSettings {
	s := c.jobSettings
	override := c.Pools[pool]
	s.Partition = cmp.Or(override.Partition, s.Partition)
	s.Account = cmp.Or(override.Account, s.Account)
	s.QOS = cmp.Or(override.QOS, s.QOS)
	s.Constraint = cmp.Or(override.Constraint, s.Constraint)
	s.Executable = cmp.Or(override.Executable, s.Executable)
	s.Options = slices.Concat(s.Options, override.Options)
	s.Prologue = slices.Concat(s.Prologue, override.Prologue)
	return s
}
