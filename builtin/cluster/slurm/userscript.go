package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/processlimits"
)

// TagPrefix starts the tag of a [Script]'s job. Letters, digits and dashes follow.
const TagPrefix = "gdask-tag-"

// waitTimeout ends an sbatch whose script has --wait. Its job is then found by its tag.
const waitTimeout = 2 * time.Second

var (
	tagSyntax    = lazyregexp.New(TagPrefix + `[\w-]+`)
	submittedJob = lazyregexp.New(`(?m)^(\d+)(?:;(\S+))?$`)
	logSymbol    = lazyregexp.New(`%(\d*)(.)`)
)

// A Script is a user's job script, with all that a call of sbatch depends on.
type Script struct {
	Path, Text string
	Args       []string
	Options    []string // take precedence over the script's
	Directory  string
	Environ    []string
	Limits     processlimits.Limits // which Slurm passes on to the job
}

// ScriptDefaults returns the options that a configuration of this manager has for the jobs of a pool, and its poll-interval.
func ScriptDefaults(configJSON []byte, pool string) (options []string, pollInterval time.Duration, err error) {
	var c *config
	class := clustermanager.New(Name, func(decoded *config) (*manager, error) {
		c = decoded
		return newManager(decoded)
	})
	if err := class.Configure(configJSON); err != nil {
		return nil, 0, err
	}
	if _, err := class.Manager(); err != nil {
		return nil, 0, err
	}

	s := c.settingsOf(pool)
	if len(s.Prologue) > 0 {
		return nil, 0, errors.New("the Slurm manager's prologue runs only before workers, and a job script has none; " +
			"move its commands into the script, and submit without that configuration")
	}

	for _, o := range []option{{"partition", s.Partition}, {"account", s.Account}, {"qos", s.QOS}, {"constraint", s.Constraint}} {
		if o.value != "" {
			options = append(options, "--"+o.name+"="+o.value)
		}
	}
	return append(options, s.Options...), c.PollInterval, nil
}

// ScriptOptionHint returns why a script cannot have an option, or "" if it can.
func ScriptOptionHint(name string) string {
	if slices.Contains([]string{"test-only", "help", "usage", "version", "wrap"}, name) {
		return "sbatch would not submit the script"
	}
	return ""
}

// Option returns the value that sbatch uses for an option, given its long name.
func (s *Script) Option(name string) (value string, isSet bool) {
	value, isSet = optionKind{names: []string{name}}.last((&jobSettings{Options: s.Options}).allOptions())
	if !isSet {
		value, isSet = ScriptOptions(s.Text, s.Environ)[name]
	}
	return value, isSet
}

// AddDefaults adds those options for which the script has no alternative.
func (s *Script) AddDefaults(defaults []string) {
	isSet := func(name string) bool {
		_, isSet := s.Option(name)
		return isSet
	}
	isOverridden := func(o option) bool {
		isAlternative := func(k optionKind) bool {
			return slices.Contains(k.names, o.name) && slices.ContainsFunc(k.names, isSet)
		}
		return isSet(o.name) || slices.ContainsFunc(optionKinds, isAlternative)
	}

	defaults = slices.DeleteFunc(slices.Clone(defaults), func(text string) bool { return slices.ContainsFunc(parseOption(text), isOverridden) })
	s.Options = append(defaults, s.Options...)
}

// AddGPUs requests a number of GPUs with the option that the script uses for them, since sbatch rejects some combinations.
func (s *Script) AddGPUs(count int) {
	var own []option
	for name, value := range ScriptOptions(s.Text, s.Environ) {
		own = append(own, option{name: name, value: value})
	}

	own = append(own, (&jobSettings{Options: s.Options}).allOptions()...)
	options, _ := new(Request).gpuOptions(own, count, true)
	s.Options = append(s.Options, options...)
}

// Clusters returns the clusters that sbatch chooses from, or "" for the default one.
func (s *Script) Clusters() string {
	names, _ := s.Option("clusters")
	return cmp.Or(names, lookup(s.Environ, "SLURM_CLUSTERS"))
}

// Logs returns the patterns of the files for stdout and stderr, for [Job.Logs].
func (s *Script) Logs() (patterns [2]string) {
	stdout, _ := s.Option("output")
	stderr, _ := s.Option("error")
	if _, isArray := s.Option("array"); isArray {
		stdout = cmp.Or(stdout, "slurm-%A_%a.out")
	}
	stdout = cmp.Or(stdout, "slurm-%j.out")

	name, _ := s.Option("job-name")
	known := map[string]string{"x": cmp.Or(name, filepath.Base(s.Path))}
	if account, err := user.Current(); err == nil {
		known["u"] = account.Username
	}

	dir, _ := s.Option("chdir")
	escape := strings.NewReplacer("%", "%%").Replace
	for i, pattern := range []string{stdout, cmp.Or(stderr, stdout)} {
		if strings.EqualFold(pattern, "none") || pattern == os.DevNull {
			continue
		}
		if strings.Contains(pattern, `\`) { // it turns the symbols off
			pattern = escape(strings.ReplaceAll(pattern, `\`, ""))
		}

		pattern = logSymbol().ReplaceAllStringFunc(pattern, func(symbol string) string {
			return cmp.Or(escape(known[symbol[len(symbol)-1:]]), symbol)
		})
		patterns[i] = resolve(escape(resolve(s.Directory, dir)), pattern)
	}
	return patterns
}

// resolve does not clean the path, which would change the meaning of ".." after a symbolic link.
func resolve(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return strings.TrimSuffix(dir+"/"+path, "/")
}

// Check returns the error of sbatch --test-only.
func (s *Script) Check(ctx context.Context) error {
	_, err := s.sbatch(ctx, s.unchangedFile() != nil, "--test-only")
	return err
}

// Submit submits the script on hold, and returns the ID of its job and its cluster. The job has a tag at the end of its
// comment. Unless [IsRefusal] reports true for an error, Slurm may have accepted the job anyway.
func (s *Script) Submit(ctx context.Context, tag string) (id, cluster string, err error) {
	if _, waits := s.Option("wait"); waits {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, waitTimeout, ErrNoID)
		defer cancel()
	}

	comment, _ := s.Option("comment")
	before := s.unchangedFile()
	out, err := s.sbatch(ctx, before != nil, "--parsable", "--hold", "--comment="+strings.TrimSpace(comment+" "+tag))
	m := submittedJob().FindStringSubmatch(out)
	if err != nil || m == nil {
		return "", "", cmp.Or(err, ErrNoID)
	}

	if s.Clusters() != "" {
		cluster = cmp.Or(m[2], s.Clusters())
	}
	if after := s.unchangedFile(); before == nil || (after != nil && after.ModTime().Equal(before.ModTime())) {
		return m[1], cluster, nil
	}

	// The file was edited while sbatch was reading it.
	if err := (Site{Environ: s.Environ, Clusters: cluster}).Cancel(ctx, m[1]); err != nil {
		return "", "", err
	}
	return s.Submit(ctx, tag)
}

// ErrNoID is the error of [Script.Submit] for options such as --quiet.
var ErrNoID = errors.New("it has printed no job ID")

// unchangedFile returns the state of the script's file if that still has its text, or else nil.
func (s *Script) unchangedFile() os.FileInfo {
	info, err := os.Stat(s.Path)
	if err != nil || !info.Mode().IsRegular() || info.Size() != int64(len(s.Text)) {
		return nil
	}
	if data, err := os.ReadFile(s.Path); err != nil || string(data) != s.Text {
		return nil
	}
	return info
}

// sbatch prefers the script's own file, since scripts ask scontrol for that path to find their directory. For the same
// reason, a copy is next to the file if possible.
func (s *Script) sbatch(ctx context.Context, usesFile bool, options ...string) (string, error) {
	if _, err := os.Stat(s.Directory); err != nil {
		return "", commandError("cannot run sbatch in the batch's directory: " + err.Error())
	}

	path := s.Path
	if !usesFile {
		var err error
		if path, err = s.writeCopy(); err != nil {
			return "", fmt.Errorf("cannot write a copy of %s: %w", s.Path, err)
		}
		defer func() { _ = os.Remove(path) }() // Slurm has its own by then

		if _, isNamed := s.Option("job-name"); !isNamed {
			options = append(options, "--job-name="+filepath.Base(s.Path))
		}
	}

	var args []string
	for _, o := range s.Options {
		args = append(args, optionWords(o)...)
	}

	env := slices.DeleteFunc(slices.Clone(s.Environ), func(entry string) bool { return strings.HasPrefix(entry, "SBATCH_WAIT=") })
	env = process.WithOverrides(env, map[string]string{"PWD": s.Directory})
	cmd := newCommand(s.Directory, env, "sbatch", slices.Concat(args, options, []string{path}, s.Args)...)

	changes, _ := s.Limits.Changes(false) // a job gets no more than its scheduler has
	changes.Apply(cmd)
	return output(ctx, "sbatch", cmd)
}

func (s *Script) writeCopy() (path string, err error) {
	file, err := os.CreateTemp(filepath.Dir(s.Path), ".gdask-script-")
	if err != nil {
		file, err = os.CreateTemp("", "gdask-script-")
	}
	if err != nil {
		return "", err
	}

	_, err = file.WriteString(s.Text)
	if err = cmp.Or(err, file.Close()); err != nil {
		_ = os.Remove(file.Name()) // the first error matters
	}
	return file.Name(), err
}

// IsRefusal reports whether a command has said that it did nothing. With [IsTemporary], it may succeed later.
func IsRefusal(err error) bool {
	failure, ok := errors.AsType[commandError](err)
	isUnanswered := func(cause string) bool { return strings.Contains(string(failure), cause) }
	return ok && !slices.ContainsFunc(connectionFailures, isUnanswered)
}

// Logs returns the job's files, given the patterns of [Script.Logs]. Symbols that only Slurm could fill in stay.
func (j *Job) Logs(patterns [2]string) (paths [2]string) {
	array, index, isElement := strings.Cut(j.Name, "_")
	if !isElement {
		index = "4294967294" // Slurm's NO_VAL
	}

	own := j.ownNumber
	if !isElement {
		own = array
	}

	values := map[string]string{
		"%": "%", "A": array, "a": index, "b": index[len(index)-1:], "j": own, "J": own,
		"N": strings.Split(j.Host, ".")[0], "n": "0", "t": "0", "s": "batch",
	}
	for i, pattern := range patterns {
		paths[i] = logSymbol().ReplaceAllStringFunc(pattern, func(symbol string) string {
			value := values[symbol[len(symbol)-1:]]
			if value == "" {
				return symbol
			}

			width, _ := strconv.Atoi(symbol[1 : len(symbol)-1]) // 0 without digits
			if strings.Trim(value, "0123456789") != "" {
				width = 0
			}
			return strings.Repeat("0", max(min(width, 10)-len(value), 0)) + value
		})
	}
	return paths
}
