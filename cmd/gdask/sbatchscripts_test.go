//go:build unix

package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
)

// This file generates the job scripts of TestSlurm_ScriptsMatchSbatch. A script records what it observes as facts: files
// in facts/TASK.

// A language is a way to start a script and run shell code in it.
type language struct {
	firstLine, extension string
	template             string // with the shell code in body.sh; empty for a shell
}

const pythonTemplate = `import os, subprocess, sys
status = subprocess.call(["sh", os.environ["SLURM_SUBMIT_DIR"] + "/body.sh", *sys.argv[1:]], env={**os.environ, "NAME": __file__})
sys.exit(status)
`

const perlTemplate = `$ENV{NAME} = $0;
system("sh", "$ENV{SLURM_SUBMIT_DIR}/body.sh", @ARGV);
exit($? >> 8);
`

var languages = []language{
	{firstLine: "#!/bin/bash", extension: ".sh"},
	{firstLine: "#!/usr/bin/env bash", extension: ".slurm"},
	{firstLine: "#!/bin/bash -l", extension: ".sh"},
	{firstLine: "#!/bin/bash --login", extension: ".sbatch"},
	{firstLine: "#!/bin/bash -i", extension: ".sh"},
	{firstLine: "#!/bin/bash -eu", extension: ".sh"},
	{firstLine: "#!/bin/bash -x", extension: ".sh"},
	{firstLine: "#!/usr/bin/env -S bash -l -o pipefail"},
	{firstLine: "#!/bin/sh", extension: ".sh"},
	{firstLine: "#!/bin/sh -l", extension: ".sh"},
	{firstLine: "#!/usr/bin/env python3", extension: ".py", template: pythonTemplate},
	{firstLine: "#!/usr/bin/perl -w", extension: ".pl", template: perlTemplate},
}

// Each script has one line from each of these lists. An empty one leaves the choice to Slurm or gdask.
var (
	sizeOptions   = []string{"", "-c 2 --mem=300", "--cpus-per-task=1 --mem-per-cpu=300M -N1 -n1", "", "--exclusive --mem=300", "--ntasks-per-node=1"}
	arrayOptions  = []string{"", "--array=1-2%1", "-a 0,5", "--array=4-8:3%1"}
	otherOptions  = []string{"", `-J "my fit" --time=5`, "--chdir=sub", "--requeue --export=ALL", "--input=input", "--job-name=fit --mail-type=NONE"}
	outputOptions = []string{"-o out-%j", "-o %x.%A.%j.out -e %u.%j.err", "", "--output=log-%j --open-mode=truncate", "-o shared --open-mode=append"}
	endings       = []string{"", "exit 3", "false", "", "exit 0", "kill -USR2 $$"}
)

// A slurmCall is shell code that uses Slurm. What it prints is a fact.
type slurmCall struct {
	fact, code string
	program    string // that must be installed
	endsJob    bool   // Slurm stops the script with a signal
}

const printsOwnID = `sh -c '[ "$SLURM_JOB_ID" = "$0" ] && echo own ID' "$SLURM_JOB_ID"`

var slurmCalls = []slurmCall{
	{},
	{fact: "srun", code: "mkdir -p work/$SLURM_JOB_ID; srun --overlap " + printsOwnID + "; srun --overlap sh -c 'exit 5' || echo $?"},
	{fact: "srun", code: "PATH=$HOME/bin:$PATH; srun --overlap --export=NONE /bin/" + printsOwnID + " & wait $!"},
	{fact: "srun", code: `srun --overlap --export=SLURM_CONF /bin/sh -c 'squeue --noheader -o %T -j $SLURM_JOB_ID | sort -u | grep RUNNING'`},
	{fact: "srun", code: `timeout 60 srun --overlap -J test date +%j"$SLURM_JOB_ID" | grep -c "^[0-9]*$SLURM_JOB_ID$"`},
	{fact: "srun --output", code: "srun --overlap -u --output step-%j.%3a.log echo step; cat step-$SLURM_JOB_ID.*; rm -f step-$SLURM_JOB_ID.*"},
	{fact: "/usr/bin/srun", code: "/usr/bin/srun --overlap " + printsOwnID},
	{fact: "squeue", code: `squeue --noheader -j "$me" -o %j || :`},
	{fact: "squeue -j", code: `squeue --noheader --jobs="$me" -o %T; squeue --noheader -o '%A %T' | grep -c "^$SLURM_JOB_ID R" || :`},
	{fact: "scontrol show job", code: `scontrol show job "$me" | grep -oE "^JobId=$SLURM_JOB_ID|(JobName|Command|WorkDir)=.*|Restarts=." || :`},
	{fact: "scontrol show hostnames", code: `scontrol show hostnames "$SLURM_JOB_NODELIST" | grep -c "^$SLURMD_NODENAME$"`},
	{fact: "sbatch", code: `next=$(sbatch --parsable --hold --job-name test --dependency=afterany:$SLURM_JOB_ID --wrap true)
squeue --noheader -j "$next" -o %E | cut -d: -f1; scancel "$next"`},
	{fact: "sbatch", code: `next=$(printf '#!/bin/sh\n#SBATCH -d afterany:%s\n' $SLURM_JOB_ID | sbatch --parsable --hold)
squeue --noheader -j "$next" -o %E | cut -d: -f1; scancel "$next"`},
	{fact: "scontrol requeue", endsJob: true, code: `echo attempt >>"checkpoint.$SLURM_JOB_ID"
if [ "${SLURM_RESTART_COUNT-0}" = 0 ]; then scontrol -Q requeue "$me"; exec sleep 60; fi
cat "checkpoint.$SLURM_JOB_ID"`},
	{fact: "mpirun", program: "mpirun.openmpi", code: "mpirun --allow-run-as-root --oversubscribe -np 2 echo rank"},
	{fact: "mpirun", program: "mpiexec.mpich", code: "mpiexec -np 2 " + printsOwnID},
}

// observe starts the shell code of every script. One task of an array has the ID that also means the whole array, so
// $me is the only way for each to name itself.
const observe = `facts=$SLURM_SUBMIT_DIR/facts/${SLURM_ARRAY_TASK_ID-0}
me=${SLURM_ARRAY_JOB_ID-$SLURM_JOB_ID}${SLURM_ARRAY_TASK_ID+_$SLURM_ARRAY_TASK_ID}
mkdir -p "$facts"
env -0 >"$facts/variables"
echo "$SLURM_JOB_ID" >>"$facts/ID"
echo "${NAME-$0}" >"$facts/\$0"
echo "$-" >"$facts/\$-"
printf '%s\n' "$@" >"$facts/arguments"
pwd >"$facts/directory"
cat >"$facts/standard input"
`

// startupFiles are in the home directory. After its code, each records that it was read.
var startupFiles = map[string]string{".bashrc": "", ".bash_profile": ". ~/.profile", ".profile": "PATH=$HOME/bin:$PATH", ".bash_logout": ""}

// A sampleScript is one generated job script.
type sampleScript struct {
	language
	call    slurmCall
	options []string
	body    string
}

func (s sampleScript) name() string { return "job" + s.extension }

func (s sampleScript) text() string {
	header := s.firstLine + "\n#SBATCH --nodes=1\n"
	for _, options := range s.options {
		if options != "" {
			header += "#SBATCH " + options + "\n"
		}
	}
	return header + cmp.Or(s.template, s.body)
}

// generateScripts returns n random scripts and some fixed ones. Every choice occurs if n is the length of the longest list or more.
func generateScripts(seed uint64, n int) (scripts []sampleScript) {
	r := rand.New(rand.NewPCG(seed, 0))
	calls := deal(r, slurmCalls, n)
	sizes, arrays, others := deal(r, sizeOptions, n), deal(r, arrayOptions, n), deal(r, otherOptions, n)
	outputs, ends := deal(r, outputOptions, n), deal(r, endings, n)

	for i, l := range deal(r, languages, n) {
		s := sampleScript{language: l, call: calls[i], body: observe + "echo out; echo err >&2\n"}
		if strings.HasSuffix(s.call.fact, "srun") { // the steps of several elements must have distinct IDs
			arrays[i] = arrayOptions[1]
		}
		if s.call.endsJob && strings.HasSuffix(l.firstLine, "-i") { // an interactive shell ignores SIGTERM
			s.call = slurmCall{}
		}

		s.options = []string{sizes[i], arrays[i], others[i], outputs[i]}
		if s.call.code != "" {
			s.body += fmt.Sprintf("{\n%s\n} >>\"$facts/%s\" 2>>\"$facts/log\"\n", s.call.code, strings.ReplaceAll(s.call.fact, "/", "|"))
		}
		if l.template == "" || !strings.HasPrefix(ends[i], "kill") {
			s.body += ends[i] + "\n"
		}
		scripts = append(scripts, s)
	}
	interactive := sampleScript{language: languages[4], options: []string{"-o log"}, body: observe + "exit 3\n"}
	return append(append(scripts, interactive), checkpointRecipes...)
}

// deal returns n random choices, and repeats none before all have occurred.
func deal[T any](r *rand.Rand, choices []T, n int) (hand []T) {
	for len(hand) < n {
		for _, i := range r.Perm(len(choices)) {
			hand = append(hand, choices[i])
		}
	}
	return hand[:n]
}

// resumes ends the second attempt of a recipe.
const resumes = `if [ -e "checkpoint.$SLURM_JOB_ID" ]; then echo "resumed $(cat "checkpoint.$SLURM_JOB_ID")"; exit; fi
echo "started ${SLURM_ARRAY_TASK_ID-}"
`

// train stands for a library that saves and requeues on a signal. The job script does not mention either.
const train = `import os, signal, subprocess, time
def save(number, frame):
    print("saving on", number, flush=True)
    with open("checkpoint." + os.environ["SLURM_JOB_ID"], "w") as f:
        f.write(os.environ.get("SLURM_ARRAY_TASK_ID", ""))
    me = os.environ["SLURM_JOB_ID"]
    if "SLURM_ARRAY_JOB_ID" in os.environ:
        me = os.environ["SLURM_ARRAY_JOB_ID"] + "_" + os.environ["SLURM_ARRAY_TASK_ID"]
    subprocess.call(["scontrol", "requeue", me])
for name in "SIGUSR1", "SIGINT":
    signal.signal(getattr(signal, name), save)
time.sleep(200)
`

// Slurm can send --signal 30 seconds early, which must be after the script has started.
var checkpointRecipes = []sampleScript{
	{
		language: languages[0],
		options:  []string{"--time=1 --signal=B:USR1@25 --open-mode=append --requeue --array=1-2 -o log.%a"},
		body: observe + resumes + `trap 'echo $SLURM_ARRAY_TASK_ID >checkpoint.$SLURM_JOB_ID; echo saving; scontrol requeue $me; exit' USR1
srun --overlap sh -c 'trap "echo step >>wrong" USR1; sleep 200' &
wait $!
`,
	},
	{
		language: languages[2],
		options:  []string{"-t 1 --signal=SIGUSR1@25 --open-mode append --array=1-2"},
		body:     observe + resumes + "trap 'echo script >>wrong' USR1\nsrun --overlap python3 library\n",
	},
	{
		language: languages[8],
		options:  []string{"-t 0:60 --signal=2@25 --open-mode=append -o log -e /dev/null"},
		body:     observe + resumes + "srun --overlap python3 library\n",
	},
	{
		language: languages[1],
		options:  []string{"-t 1 --signal=B:USR1@25 --open-mode=append -o log"},
		body: observe + resumes + `trap 'scontrol requeue $SLURM_JOB_ID' USR1
trap : TERM
srun python3 -c '
import os, signal, time
signal.signal(signal.SIGTERM, lambda *_: (os.mknod("checkpoint." + os.environ["SLURM_JOB_ID"]), os._exit(0)))
time.sleep(200)' 2>/dev/null &
while [ "$(jobs -r)" ]; do wait; done
`,
	},
	{
		language: languages[0],
		options:  []string{"-t 1 --signal=B:TERM@25 -o log"},
		body:     observe + resumes + "trap 'echo saving; kill $!; exit 7' TERM\nsleep 200 &\nwait\n",
	},
	{
		language: languages[0],
		options:  []string{"-t 5 -o log"},
		call:     slurmCall{endsJob: true},
		body: observe + `trap 'echo script' USR1
srun --overlap sh -c 'trap "echo step; kill \$!; exit" USR2; (trap "" USR2; touch ready; exec sleep 200) & wait' &
until [ -e ready ]; do sleep 0.1; done
scancel --batch --signal=USR1 $SLURM_JOB_ID; sleep 2
scancel -s USR2 $SLURM_JOB_ID; wait
`,
	},
	{
		language: languages[0],
		options:  []string{"-o log"},
		call:     slurmCall{endsJob: true},
		body:     observe + "echo before; scancel $SLURM_JOB_ID; exec sleep 200\n",
	},
	{
		language: languages[0],
		options:  []string{"-t 1 -o /dev/null"},
		call:     slurmCall{fact: "--time", endsJob: true},
		body: observe + `[ "${SLURM_RESTART_COUNT-0}" = 0 ] || exit 0
trap 'scontrol requeue $SLURM_JOB_ID' TERM
sleep 200 &
wait
`,
	},
}
