package define

import (
	"cmp"
	"fmt"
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
	looksUpSlurm  = lazyregexp.New(`\b(command -[vV]|type)( -\w+)? s[a-z]+`)
	scontrolCall  = lazyregexp.New(`\bscontrol\b[^\n;|]*`)

	pathAssignment = lazyregexp.New(`(?m)(?:\bPATH=|setenv PATH )(.*?)(\$\{?\w*PATH\b|$)`)
	loadsModules   = lazyregexp.New(`\b(module|ml|source) `)

	// resetsPath matches login shells, Slurm's own module, and assignments in the syntax of other languages than sh.
	resetsPath = lazyregexp.New(`(?m)sh +(-\w*l\w*|--login)\b|/etc/profile($|[^.])|\b(module|ml) .*slurm|` +
		`\bpath *= *\(|\bPATH["']?[]}] *=[^=]`)
)

// slurmUse says what some scripts need so that they work with an invented job ID. Workers translate that ID in
// wrappers of Slurm's commands, which are first in a task's PATH.
type slurmUse struct {
	callsSlurm bool
	functions  []string // programs for which a Bash function can safely find the wrapper
	bypass     string   // a call that may reach Slurm without a wrapper
	cause      string   // why it may, as the end of a sentence
	needsJob   string   // something that takes the ID to mean that there is a real job
}

// findSlurmUse examines scripts. stored is the one with the #SBATCH lines, if any.
func findSlurmUse(scripts []string, stored string, in Input) (use slurmUse) {
	text := strings.Join(scripts, "\n")
	code := comment().ReplaceAllString(text, "")
	use.needsJob = testsJobID().FindString(code)
	pathChange := findHidingCommand(scripts, stored)

	// A function changes what command -v prints. In the background, it runs in a subshell, which would get srun's signals.
	allowsFunctions := changesPath().MatchString(text) && !looksUpSlurm().MatchString(code)
	hasBackgroundJob := backgroundJob().MatchString(code)

	// Workers handle requests to requeue by themselves. For anything else, a portable script first checks whether it has an ID.
	onlyRequeues := !slices.ContainsFunc(scontrolCall().FindAllString(code, -1), func(line string) bool { return !strings.Contains(line, "requeue") })

	programs := slices.Concat(command.SlurmPrograms, mpiLaunchers)
	for _, script := range scripts {
		for _, c := range callsOf([]string{script}, programs...) {
			name := filepath.Base(c.word)
			use.callsSlurm = true
			if name != "scontrol" || !onlyRequeues {
				use.needsJob = cmp.Or(use.needsJob, name)
			}

			isMPI := slices.Contains(mpiLaunchers, name)
			hasFunction := allowsFunctions && !isMPI && !in.hasFunction(name) && (name != "srun" || !hasBackgroundJob)
			if hasFunction && !slices.Contains(use.functions, name) {
				use.functions = append(use.functions, name)
			}

			usesFunction := hasFunction && c.isFirst && mayBeBash(script)
			switch {
			case use.bypass != "":
			case !isMPI && c.word != name:
				use.bypass = name
				use.cause = " when it is named by its path"
			case pathChange != "" && !usesFunction:
				use.bypass = name
				use.cause = fmt.Sprintf(" after %q has changed PATH", pathChange)
			}
		}
	}

	if use.callsSlurm && callsOf(scripts, "gdask") != nil { // it may start workers in the job
		use.bypass = cmp.Or(use.bypass, "gdask")
	}
	return use
}

func mayBeBash(script string) bool {
	firstLine, _, _ := strings.Cut(script, "\n")
	return strings.Contains(firstLine, "bash") || !strings.HasPrefix(firstLine, "#!")
}

// findHidingCommand returns a part of the scripts that may remove the wrappers from PATH, or put Slurm's directory before them.
func findHidingCommand(scripts []string, stored string) string {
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
		if found := resetsPath().FindString(code); found != "" {
			return strings.TrimSpace(found)
		}
		if found := loadsModules().FindString(code); found != "" && isModule {
			return strings.TrimSpace(found)
		}

		for _, m := range pathAssignment().FindAllStringSubmatch(code, -1) {
			added := strings.FieldsFunc(m[1], func(c rune) bool { return strings.ContainsRune(`:"'`, c) })
			hasSlurm := func(dir string) bool {
				return slices.Contains(slurmDirs, filepath.Clean(dir)) || strings.Contains(dir, "slurm")
			}
			if m[2] == "" || slices.ContainsFunc(added, hasSlurm) {
				return m[0]
			}
		}
	}
	return ""
}
