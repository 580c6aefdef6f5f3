package slurm

import (
	"cmp"
	"slices"
	"strings"
)

// optionKind is a group of sbatch options that control the same setting. sbatch rejects
// some combinations within a group, so gdask omits its own option if the user gave one
// from the same group. Options take precedence over environment variables such as
// SBATCH_TIMELIMIT, as they do in sbatch itself.
type optionKind struct {
	names []string // long option names
	hint  string   // hint for the user; set only for options reserved by gdask
}

var (
	taskOptions   = optionKind{names: []string{"ntasks"}}
	cpuOptions    = optionKind{names: []string{"cpus-per-task", "cpus-per-gpu", tresCPUPattern}}
	memoryOptions = optionKind{names: []string{"mem", "mem-per-cpu", "mem-per-gpu"}}
	timeOptions   = optionKind{names: []string{"time"}}

	excludeOptions = optionKind{names: []string{"exclude"}}
	clusterOptions = optionKind{names: []string{"clusters", "cluster"}}

	// These have configuration keys, which take precedence over environment variables.
	partitionOptions  = optionKind{names: []string{"partition"}}
	accountOptions    = optionKind{names: []string{"account"}}
	qosOptions        = optionKind{names: []string{"qos"}}
	constraintOptions = optionKind{names: []string{"constraint"}}

	optionKinds = []optionKind{
		taskOptions, cpuOptions, memoryOptions, timeOptions, clusterOptions,
		partitionOptions, accountOptions, qosOptions, constraintOptions,
		{names: []string{"array"}, hint: "gdask submits one job per worker"},
		{names: []string{"output", "error"}, hint: "use log-directory instead"},
		{names: []string{"job-name"}, hint: "gdask identifies its jobs by name"},
		{names: []string{"export", "export-file"}, hint: "set environment variables in prologue instead"},
		{names: []string{"requeue"}, hint: "gdask replaces workers whose node is lost"},
		{names: []string{"wait"}, hint: "gdask waits for its jobs itself"},
		{names: []string{"wrap"}, hint: "use prologue instead"},
		{names: []string{"test-only", "help", "usage", "version"}, hint: "sbatch would submit no job"},
	}
)

// tresCPUPattern stands for a --tres-per-task option that requests CPUs, such as cpu:4, as
// opposed to only GPUs.
const tresCPUPattern = "tres-per-task=cpu"

// shortNames maps short options to their long names.
var shortNames = map[byte]string{
	'n': "ntasks",
	'G': "gpus",
	'c': "cpus-per-task",
	't': "time",
	'M': "clusters",
	'p': "partition",
	'A': "account",
	'q': "qos",
	'C': "constraint",
	'a': "array",
	'o': "output",
	'e': "error",
	'x': "exclude",
	'J': "job-name",
	'W': "wait",
	'N': "nodes",
	'D': "chdir",
	'i': "input",
	'w': "nodelist",
	'd': "dependency",
	'L': "licenses",
	'H': "hold",
	'h': "help",
	'V': "version",
}

// booleanShortOptions lists the short options that take no value and can be combined with others
// in one argument.
const booleanShortOptions = "hHOQsvVW"

// option is an sbatch option. Options in optionKinds use their long name.
type option struct{ name, value string }

// parseOption parses one configured option in any form that sbatch accepts: --mem=4G,
// "--mem 4G", -c4, "-c 4", or -Hc4, which yields two options.
func parseOption(text string) []option {
	words := append(optionWords(text), "")
	options, _ := parseWord(words[0], words[1])
	return options
}

// parseWord returns the options in one argument of sbatch, and whether the last one takes its value from the next argument.
func parseWord(word, next string) (options []option, usesNext bool) {
	letters, isShort := strings.CutPrefix(word, "-")
	if !isShort || strings.HasPrefix(letters, "-") {
		name, value, _ := strings.Cut(strings.TrimPrefix(word, "--"), "=")
		o := option{name: fullName(name), value: cmp.Or(value, next)}
		if o.name == tresCPUPattern && !strings.Contains(strings.ToLower(o.value), "cpu") {
			o.name = "tres-per-task"
		}
		return []option{o}, value == "" && next != ""
	}

	for ; letters != ""; letters = letters[1:] {
		name := cmp.Or(shortNames[letters[0]], letters[:1])
		if !strings.Contains(booleanShortOptions, letters[:1]) {
			value := letters[1:]
			return append(options, option{name: name, value: cmp.Or(value, next)}), value == "" && next != ""
		}
		options = append(options, option{name: name})
	}
	return options, false
}

// fullName expands an abbreviated option name, as in --part=main. sbatch itself rejects
// ambiguous abbreviations.
func fullName(name string) string {
	firstMatch := ""
	for _, k := range optionKinds {
		for _, full := range k.names {
			if full == name {
				return name
			}
			if firstMatch == "" && strings.HasPrefix(full, name) {
				firstMatch = full
			}
		}
	}
	return cmp.Or(firstMatch, name)
}

// hintForOption returns the hint for an option reserved by gdask, or "" if users may
// set the option.
func hintForOption(o option) string {
	i := slices.IndexFunc(optionKinds, func(k optionKind) bool { return slices.Contains(k.names, o.name) })
	if i < 0 {
		return ""
	}
	return optionKinds[i].hint
}

// last returns the value of the last option of this kind, which takes precedence.
func (k optionKind) last(options []option) (value string, ok bool) {
	o, ok := k.lastOption(options)
	return o.value, ok
}

func (k optionKind) lastOption(options []option) (option, bool) {
	for _, o := range slices.Backward(options) {
		if slices.Contains(k.names, o.name) {
			return o, true
		}
	}
	return option{}, false
}

// allOptions returns the user's options, including #SBATCH directives in the prologue.
func (s *jobSettings) allOptions() []option {
	var options []option
	for _, d := range ParseHeader(strings.Join(s.Prologue, "\n")) {
		options = append(options, option{name: d.Name, value: d.Value})
	}

	for _, o := range s.Options {
		options = append(options, parseOption(o)...)
	}
	return options
}

// clusters returns the clusters that sbatch chooses from, in SLURM_CLUSTERS format, or ""
// for the default cluster.
func (c *config) clusters() string {
	s := c.jobSettings
	s.Options = slices.Concat(s.Options, c.request.Options)
	names, _ := clusterOptions.last(s.allOptions())
	return cmp.Or(names, c.getenv("SLURM_CLUSTERS"), c.getenv("SBATCH_CLUSTERS")) // same precedence as sbatch
}
