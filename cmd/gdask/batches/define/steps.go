package define

import (
	"strings"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// changesPath matches the ways in which a script can put another srun before the wrapper of slurm-allocation.
var changesPath = lazyregexp.New(`\bPATH=|\b(module|ml|source) |sh +(-l|--login)\b`)

// srunFunction finds the wrapper of slurm-allocation, whatever has happened to PATH.
const srunFunction = `() { PATH=${` + command.SrunDirectoryEnv + `:+$` + command.SrunDirectoryEnv + `:}$PATH command srun "$@"; }`

// keepStepsOnNode keeps the steps of an allocation's tasks on their node if a script changes PATH, or else warns.
// A script that uses $! gets no function, since that would be the ID of a subshell instead of srun's.
func (d *Definition) keepStepsOnNode(p *parser, env map[string]any, scripts []string, in Input) {
	if !in.staysInJob() || slurm.AllocatedNodes(in.getenv) < 2 || callsOf(scripts, "srun") == nil {
		return
	}

	text := strings.Join(scripts, "\n")
	hasFunction := !strings.Contains(text, "$!") && !in.hasFunction("srun")
	if hasFunction {
		d.addImplicit(env, "BASH_FUNC_srun%%", srunFunction)
	}

	if in.manager() != slurm.AllocationName || strings.Contains(text, "--nodelist") {
		return
	}
	for _, script := range scripts {
		for _, c := range callsOf([]string{script}, "srun") {
			usesFunction := hasFunction && mayBeBash(script) && c.isFirst
			if c.word != "srun" || (!usesFunction && changesPath().MatchString(text)) {
				p.warnf("%s may run on the job's first node instead of its task's; give it --nodelist=$SLURMD_NODENAME", c.word)
			}
		}
	}
}
