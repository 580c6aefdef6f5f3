package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk"
)

// config is the schema of plugins.cluster.slurm.config.
type config struct {
	jobSettings

	Pools        map[string]jobSettings `json:"pools" doc:"settings of single pools of workers, by their names; what a pool does not set is as above, and its options and prologue are added to those above"`
	LogDirectory string                 `json:"log-directory" doc:"where jobs write their output, on a file system that the nodes share with this machine; /dev/null for none; default is gdask/slurm in the cache directory of the user, such as ~/.cache"`
}

// jobSettings holds a pool's job settings that gdask cannot derive from the worker options.
type jobSettings struct {
	Partition  string   `json:"partition" doc:"partition, or several with commas between them; default is that of Slurm"`
	Account    string   `json:"account" doc:"account that pays for the jobs; default is that of Slurm"`
	QOS        string   `json:"qos" doc:"quality of service; default is that of Slurm"`
	Constraint string   `json:"constraint" doc:"features that nodes must have"`
	Options    []string `json:"options" doc:"further options of sbatch, such as --gres=gpu:1; they take precedence over what gdask asks for"`
	Prologue   []string `json:"prologue" doc:"lines of bash that run before the worker, such as module load cuda"`
	Executable string   `json:"executable" doc:"path of this program on the nodes; default is the same as on this machine"`
}

func (c *config) check() error {
	errs := []error{c.jobSettings.check()}
	for name, s := range c.Pools {
		err := s.check()
		if _, hasCluster := clusterOptions.last(s.allOptions()); hasCluster {
			err = errors.Join(err, sdk.FieldErrorf("options", "a pool cannot have a cluster of its own; set the cluster in the options for all pools"))
		}
		if err != nil {
			errs = append(errs, sdk.FieldErrorf("pools."+name, "%w", err))
		}
	}
	if c.LogDirectory != "" && !filepath.IsAbs(c.LogDirectory) {
		errs = append(errs, sdk.FieldErrorf("log-directory", "%q is not an absolute path; begin it with /", c.LogDirectory))
	}
	return errors.Join(errs...)
}

func (s *jobSettings) check() error {
	var errs []error
	for i, o := range s.Options {
		if !strings.HasPrefix(strings.TrimSpace(o), "-") {
			advice := "they begin with -, such as --gres=gpu:1"
			if i > 0 {
				advice += fmt.Sprintf("; if it is the value of the one before, write %q", s.Options[i-1]+" "+o)
			}
			errs = append(errs, sdk.FieldErrorf("options", "%q is not an option of sbatch; %s", o, advice))
			continue
		}
		for _, parsed := range parseOption(o) {
			if remedy := remedyForOption(parsed); remedy != "" {
				errs = append(errs, sdk.FieldErrorf("options", "%q is what gdask sets itself; remove it: %s", o, remedy))
			}
		}
	}
	if s.Executable != "" && !filepath.IsAbs(s.Executable) {
		errs = append(errs, sdk.FieldErrorf("executable", "%q is not an absolute path; begin it with /", s.Executable))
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
	s, own := c.jobSettings, c.Pools[pool]
	s.Partition = cmp.Or(own.Partition, s.Partition)
	s.Account = cmp.Or(own.Account, s.Account)
	s.QOS = cmp.Or(own.QOS, s.QOS)
	s.Constraint = cmp.Or(own.Constraint, s.Constraint)
	s.Executable = cmp.Or(own.Executable, s.Executable)
	s.Options, s.Prologue = slices.Concat(s.Options, own.Options), slices.Concat(s.Prologue, own.Prologue)
	return s
}
