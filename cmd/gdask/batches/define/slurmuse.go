package define

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// mpiLaunchers call srun from PATH if they find themselves in a Slurm job.
var mpiLaunchers = strings.Fields("mpirun mpiexec")

var (
	backgroundJob = lazyregexp.New(`(?m)[^&|<>]&($|[^&>])`)

	// generatedDependency matches a line of a job script that the task writes. Slurm reads the ID from there.
	generatedDependency = lazyregexp.New(`#SBATCH +(-d|--dep)[^\n]*\$`)

	pathAssignment = lazyregexp.New(`(?m)(?:\bPATH=|setenv PATH )(.*?)(\$\{?\w*PATH\b|$)`)
	resetsPath     = lazyregexp.New(`(?m)sh +(-l|--login)\b|/etc/profile($|[^.])|\b(module|ml) .*slurm`)
	loadsModules   = lazyregexp.New(`\b(module|ml|source) `)
)

// slurmUse says what some scripts need so that they work with an invented job ID. Workers translate that ID in
// wrappers of Slurm's commands, which are first in a task's PATH.
type slurmUse struct {
	callsSlurm bool
	functions  []string // programs for which a Bash function can safely find the wrapper
	bypass     string   // a call that may reach Slurm without a wrapper
	needsJob   string   // something that takes the ID to mean that there is a real job
}

// findSlurmUse examines scripts. stored is the one with the #SBATCH lines, if any.
func findSlurmUse(scripts []string, stored string, in Input) (use slurmUse) {
	text := strings.Join(scripts, "\n")
	code := comment().ReplaceAllString(text, "")
	use.needsJob = testsJobID().FindString(code)
	if generatedDependency().MatchString(text) {
		use.bypass = "#SBATCH --dependency"
	}

	programs := slices.Concat(command.SlurmPrograms, mpiLaunchers)
	for _, script := range scripts {
		for _, c := range callsOf([]string{script}, programs...) {
			name := filepath.Base(c.word)
			isMPI := slices.Contains(mpiLaunchers, name)
			use.callsSlurm = true
			if isMPI {
				use.needsJob = name
			}

			// In the background, a function runs in a subshell, which would get the signals that are meant for srun.
			hasFunction := !isMPI && !in.hasFunction(name) && (name != "srun" || !backgroundJob().MatchString(code))
			if hasFunction && !slices.Contains(use.functions, name) {
				use.functions = append(use.functions, name)
			}

			usesFunction := hasFunction && c.isFirst && mayBeBash(script)
			if use.bypass == "" && ((!isMPI && c.word != name) || (!usesFunction && mayHideWrappers(scripts, stored))) {
				use.bypass = name
			}
		}
	}
	return use
}

func mayBeBash(script string) bool {
	firstLine, _, _ := strings.Cut(script, "\n")
	return strings.Contains(firstLine, "bash") || !strings.HasPrefix(firstLine, "#!")
}

// mayHideWrappers reports whether scripts may remove the wrappers from PATH, or put Slurm's directory before them.
func mayHideWrappers(scripts []string, stored string) bool {
	srun, err := exec.LookPath("srun")
	slurmDirs := []string{"/bin", "/usr/bin"}
	isModule := err == nil && !slices.Contains(slurmDirs, filepath.Dir(srun))
	slurmDirs = append(slurmDirs, filepath.Dir(srun))

	// The command starts with the stored script's interpreter.
	interpreter := strings.Join(interpreterWords(stored), " ")

	for _, script := range scripts {
		firstLine, _, _ := strings.Cut(script, "\n")
		code := comment().ReplaceAllString(script, "")
		if script == stored || (interpreter != "" && strings.HasPrefix(script, interpreter)) {
			code = strings.TrimPrefix(code, interpreter) // workers restore PATH after its startup files
		} else if strings.HasPrefix(firstLine, "#!") {
			code = firstLine + code
		}
		if resetsPath().MatchString(code) || (isModule && loadsModules().MatchString(code)) {
			return true
		}

		for _, m := range pathAssignment().FindAllStringSubmatch(code, -1) {
			added := strings.FieldsFunc(m[1], func(c rune) bool { return strings.ContainsRune(`:"'`, c) })
			hasSlurm := func(dir string) bool {
				return slices.Contains(slurmDirs, filepath.Clean(dir)) || strings.Contains(dir, "slurm")
			}
			if m[2] == "" || slices.ContainsFunc(added, hasSlurm) {
				return true
			}
		}
	}
	return false
}
