package define

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

// This file refuses a command without --sbatch-header that relies on being a Slurm job.

var (
	jobIDName      = lazyregexp.New(`\bSLURM_JOB_?ID\b`)
	defaultJobID   = lazyregexp.New(`SLURM_JOB_?ID:?[-=]|get(env)?\(.SLURM_JOB_?ID`)
	requeuesItself = lazyregexp.New(`\bscontrol +requeue\w* +"?\$\{?SLURM_`)
	defaultIndex   = lazyregexp.New(`\$\{` + arrayIndexEnv + `:?[-=]|\$\{\d:?-"?\$\{?` + arrayIndexEnv)

	// An ID that gdask has chosen must not reach Slurm, or make a script believe that it is a job.
	callsSlurm = lazyregexp.New(`\b(srun|scontrol|scancel|squeue|sacct|sstat|mpirun|mpiexec)\b`)
	testsJobID = lazyregexp.New(`(-[nzv] +"?\$?\{?|if .*(get|getenv)\(.)SLURM_JOB_?ID|SLURM_JOB_?ID(:?\+|. +(not )?in )`)
)

type plainCommand struct {
	*Flags
	d    *Definition
	p    *parser
	args []string
	env  map[string]any // from --env
	in   Input
	code string // see namedFiles.code

	// check sets these if they matter.
	managerName    string
	isInAllocation bool
}

// check also reports whether each task should get its own SLURM_JOB_ID.
func (c *plainCommand) check() (needsOwnID bool, err error) {
	name := jobIDName().FindString(c.code)
	sharesID := name != "" && c.env[name] == nil && !c.d.hasJobID
	if c.in.getenv("SLURM_JOB_ID")+c.in.getenv(arrayIndexEnv) != "" || (sharesID && len(c.p.Ranges) > 0) {
		if c.managerName, c.isInAllocation, err = c.manager(c.in); err != nil {
			return false, err
		}
	}

	for _, path := range c.d.named.run {
		if err := c.checkScript(path); err != nil {
			return false, err
		}
	}

	submitsJob := slices.Contains(strings.Fields(c.p.command), "sbatch")
	onlyReadsScripts := len(c.d.named.run) == 0 && !strings.Contains(c.p.command, "SLURM_") // as with cat or cp
	switch {
	case submitsJob || c.isInAllocation || (onlyReadsScripts && len(c.p.Ranges) == 0):
	case c.requeues():
		return false, usagef("the command requeues its own Slurm job, but a task is not a job; " +
			"submit its script with --cluster slurm --sbatch-header, or remove the call, let it fail, and pass --retries")
	case sharesID && len(c.p.Ranges) > 0:
		return c.checkArrayID(name)
	case !c.hasIndex() && strings.Contains(c.code, arrayIndexEnv) && !defaultIndex().MatchString(c.code):
		c.p.warnf("%s is not set; use --array, or --env '%[1]s={#}'", arrayIndexEnv)
	}
	return false, nil
}

// requeues ignores libraries, and scripts that test whether they are a job. Those work without being one.
func (c *plainCommand) requeues() bool {
	texts := []string{c.p.command}
	for _, path := range c.d.named.run {
		texts = append(texts, comment().ReplaceAllString(c.d.named.scripts[path], ""))
	}
	return slices.ContainsFunc(texts, requeuesItself().MatchString) && !testsJobID().MatchString(c.code)
}

func (c *plainCommand) hasIndex() bool {
	isHere := c.isInAllocation || c.managerName == "" || cluster.StartsHere(c.managerName)
	isSet := c.env[arrayIndexEnv] != nil || strings.Contains(c.p.command, arrayIndexEnv+"=")
	return len(c.p.Ranges) > 0 || isSet || (isHere && c.in.getenv(arrayIndexEnv) != "")
}

// checkScript checks a script that the command runs.
func (c *plainCommand) checkScript(path string) error {
	text := c.d.named.scripts[path]
	takesArgument := defaultIndex().MatchString(text) && len(c.args) > 1
	if slurm.ParseHeader(text) == nil || c.d.isRetry || takesArgument {
		return nil
	}

	array := slurm.ScriptOptions(text, nil)["array"]
	name := jobIDName().FindString(c.code)
	switch {
	case array == "" || c.hasIndex():
	case c.isInAllocation || c.shell.isSet() || c.p.Columns > 0 || !c.isRunDirectly(path):
		return usagef("%s is a job array, but its tasks would have no %s; run: %s", path, arrayIndexEnv, c.withIndex(array))
	default:
		return usagef("%s is a job array, but would run once, without %s; run: %s", path, arrayIndexEnv, c.corrected(c.in, c.args, "--sbatch-header"))
	}

	// A script without a header may mean the allocation's ID, and so does the allocation's own.
	if c.isInAllocation && name != "" && c.p.Count > 1 && c.env[name] == nil && !strings.Contains(text, "gdask") {
		return usagef("%s is a job script that uses %s, which all tasks of this job share; to give it its own jobs, use "+
			"--cluster slurm --sbatch-header; if they may share it, add --env %[2]s%s", path, name, c.withOwnNumber(name))
	}

	if !c.isInAllocation {
		c.p.warnf("#SBATCH lines are ignored; to apply them, add --sbatch-header")
	}
	return nil
}

// isRunDirectly reports whether sbatch could run a script as the command does.
func (c *plainCommand) isRunDirectly(path string) bool {
	return c.in.resolve(c.args[0]) == path || (len(c.args) > 1 && interpreter().MatchString(c.args[0]) && c.in.resolve(c.args[1]) == path)
}

// checkArrayID is for an array that names the variable of a job's ID. Where no Slurm job is near, any unique number will do.
func (c *plainCommand) checkArrayID(name string) (needsOwnID bool, err error) {
	isOnSlurm := c.managerName == slurm.Name
	switch {
	case !isOnSlurm && testsJobID().MatchString(c.code):
		return false, nil
	case !isOnSlurm && !callsSlurm().MatchString(c.code):
		return true, nil
	case c.p.Count == 1 || (!isOnSlurm && defaultJobID().MatchString(c.code)):
		return false, nil
	}
	return false, usagef("the command uses %s, which the tasks of a plain array share or lack; "+
		"to give each its own job, submit a script with --cluster slurm --sbatch-header%s", name, c.withOwnNumber(name))
}

// withOwnNumber returns further advice, unless Slurm would get the number.
func (c *plainCommand) withOwnNumber(name string) string {
	if callsSlurm().MatchString(c.code) {
		return ""
	}
	return "; if it only needs a number, run: " + c.corrected(c.in, c.args, ownNumber(name, c.in.Dir+c.p.command)...)
}

// withIndex returns the command line that gives the command the index of an array.
func (c *plainCommand) withIndex(array string) string {
	switch {
	case c.p.Columns == 1 && c.p.requireIntegers([]placeholder.Part{{Field: 1}}) == nil:
		return c.corrected(c.in, c.args, "--env", arrayIndexEnv+"={}")
	case c.p.Columns > 0:
		return c.corrected(c.in, c.args, "--env", arrayIndexEnv+"={#}")
	}

	ranges, limit, hasLimit := strings.Cut(array, "%")
	if hasLimit {
		return c.corrected(c.in, c.args, "--array", ranges, "--limit", limit)
	}
	return c.corrected(c.in, c.args, "--array", ranges)
}

// ownNumber returns the flag that sets a variable to another number for each task. It is the same when a batch is resumed.
func ownNumber(name, seed string) []string {
	return []string{"--env", fmt.Sprintf("%s=%d{#}", name, 10_000+crc32.ChecksumIEEE([]byte(seed))%10_000)}
}
