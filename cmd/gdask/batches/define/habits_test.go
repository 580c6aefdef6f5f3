package define

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func writeFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDefine_Habits(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{
		"job.sh":  "#SBATCH --mem=4G\nx=($SLURM_ARRAY_TASK_ID)\n",
		"array":   "#!/bin/sh\n#SBATCH --array=1-3%2\necho $SLURM_ARRAY_TASK_ID\n",
		"item.sh": "echo $GDASK_ITEM\n",
		"id.sh":   "mkdir $SLURM_JOB_ID\n",
	})

	const lines = "--each-line - "
	for _, c := range [][4]string{ // standard input, flags, arguments, outcome
		{"a", "", "find . -exec ls {} ;", "find . -exec ls {} ';'"},
		{"", "", "parallel echo {} ::: a b", "parallel echo {} ::: a b"},
		{"a", "", "tool --json {}", "warning: …\ntool --json {}"},
		{"a", "", "tool x", "tool x"},
		{"a", lines, "tool {0} {}", "warning: {0} …\ntool {0} a"},
		{"a", lines, "tool '{}'", "warning: …with its quotes"},
		{"1", lines + "--shell", `echo {a,b}`, "usage: the command has no placeholder…"},
		{"a", "", "echo {}", "warning: …--each-line -"},
		{"a", "-I @", "echo @", "usage: …--each-line -"},
		{"", "", "echo {}", "warning: …\necho {}"},
		{"", "", "echo ::: done :::", "echo ::: done :::"},
		{"", "", "grep -c > {} ::: a", "grep -c '>' a"},
		{"", "", "e ::: --shell --json", "e --shell\ne --json"},
		{"", "", "e {} ::: a --dry-run", "usage: --dry-run would be an item…gdask --dry-run -- e {} ::: a"},
		{"", "", "echo ::: a b", "echo a\necho b"},
		{"", "", "e ::: a b :::+ c", "usage: …same length"},
		{"", "", "e :::: list", "usage: …gdask --each-line list -- e {}"},
		{"a", lines, "rm {} ::: b", "usage: ::: adds no items…"},
		{"a", lines, "cut -d ::: -f2 {}", "cut -d ::: -f2 a"},
		{"", "--array 1", "e ::: a", "e ::: a"},
		{"", "--array 1-2", "e {} ::: a", "usage: ::: cannot add items…"},
		{"a", lines, "md5sum", "usage: the command has no placeholder…gdask -- md5sum {}"},
		{"a", lines + "--env ITEM={}", "e", "ITEM=a e"},
		{"a", lines, "sh item.sh", "sh item.sh"},
		{"a", "", "wc -l", "usage: …gdask --stdin FILE -- wc -l"},
		{"a", "", "grep -c x", "usage: …standard input"},
		{"a", "--shell", "sort | uniq -c", "usage: …standard input"},
		{"a", "--shell", "sort < f", "bash --norc -c 'sort < f'"},
		{"a", "", "wc -l f", "wc -l f"},
		{"a", "", "head -n 1 f", "head -n 1 f"},
		{"a", "", "grep -r x", "grep -r x"},
		{"", "", "wc -l", "wc -l"},
		{"", "", "touch :::", "usage: …empty; give it items"},
		{"", "", "e {} :::", "usage: …empty"},
		{"", "", "e {1}" + strings.Repeat(" ::: a b", 70), "usage: …limit"},
		{"a", lines, "grep -E a{1} {}", "warning: …\ngrep -E a{1} a"},
		{"", "", "rm {1}.tmp ::: a b :::+ c", "usage: …same length"},
		{"", "--shell=sh", "e ::: $(x) :::", "usage: …empty"},
		{"", "", "e ::: a", "e a"},
		{"a", lines, "e {%.fq} {lr} {}", "warning: {%.fq} is left unchanged, like other braces; the placeholders are {}, {.}, {/}, {/.}, {//} and {#}\n" +
			"e '{%.fq}' {lr} a"},
		{"a", lines + "-I @", "e {} @", "e {} a"},
		{"a", lines, "e {}_*.fq {}?", "warning: the pattern '{}_*.fq' is not expanded…single quotes\ne 'a_*.fq' 'a?'"},
		{"a", lines, "e *.sh {}", "warning: the pattern '*.sh'…"},
		{"a", lines, "e *.none {}", "e '*.none' a"},
		{"a", lines + "--shell=bash", "{ e {}{1,2}; }", `_GDASK_1=a bash --norc -c '{ e "${_GDASK_1}"{1,2}; }'`},
		{"a", lines + "--shell=sh", "e {}{1,2}", "warning: {1,2} is left unchanged…"},
		{"", "--grace-period 1m", "e", "GDASK_GRACE_PERIOD=1m e"},
		{"", "--grace-period soon", "e", "error: …--grace-period"},
		{"", "--grace-period 1m --runtime r", "", "usage: --grace-period applies only to commands…"},
		{"", "--gpus a100:2", "e", "error: …--gpus 2 --sbatch=--gres=gpu:a100:2"},
		{"", "--retries 10001", "e", "error: --retries is 10001…"},
		{"a", lines, "echo {} > b", "warning: …--shell"},
		{"a", lines, "cut -d | {}", "cut -d '|' a"},
		{"a", lines + "--shell", `echo '{}\t'`, "_GDASK_1=a bash --norc…"},
		{"a", lines + "--stdout ~/{}", "e", "e >/h/a"},
		{"a.", lines, "e {.}", "warning: …ends with a dot"},
		{"a\n#b", lines, "e {}", "warning: standard input, line 2 starts with #…"},
		{"a\nb", "--csv -", "e {}", "warning: the first row…"},
		{"a,b\n1,2", "--csv -", "e {a} {name}", "usage: standard input has no column {name}…"},
		{"a\n1", "--csv -", "e {a} {title}", "warning: {title} is left unchanged…"},
		{"", "--array 1", "bash job.sh", "warning: #SBATCH lines are ignored…\nbash job.sh"},
		{"", "", "bash job.sh", "warning: #SBATCH lines are ignored…SLURM_ARRAY_TASK_ID is not set"},
		{"", "", "./job.sh", "warning: ./job.sh has Bash syntax…"},
		{"", "", "sbatch job.sh", "sbatch job.sh"},
		{"", "", "./array", "usage: …would run once, without SLURM_ARRAY_TASK_ID; run: gdask --sbatch-header -- ./array"},
		{"", "--shell", "true && sh array", "usage: …gdask --array 1-3 --limit 2 -- true"},
		{"", "--array 2", "./array", "warning: #SBATCH lines are ignored…\n./array"},
		{"", "--env SLURM_ARRAY_TASK_ID=2", "./array", "warning: #SBATCH lines are ignored…\nSLURM_ARRAY_TASK_ID=2 ./array"},
		{"", "", "cat array", "cat array"},
		{"", "", "sbatch array", "sbatch array"},
		{"", "", "bash -n array", "bash -n array"},
		{"", "", "timeout 10 bash -eo pipefail array", "usage: …gdask --array 1-3 --limit 2 -- timeout"},
		{"", "", "./array ::: 0 1", "usage: …--env SLURM_ARRAY_TASK_ID={} --"},
		{"", "", "env SLURM_ARRAY_TASK_ID={} ./array ::: 5", "warning: #SBATCH lines are ignored…"},
		{"", "--array 1-2", "sh id.sh", "sh id.sh\nsh id.sh"},
		{"", "--array 1-2", "srun sh id.sh", "usage: the command uses SLURM_JOB_ID…"},
		{"a", "", "sort -n id.sh", "sort -n id.sh"},
		{"a", "", "gzip -d missing.gz", "gzip -d missing.gz"},
		{"a", "", "jq -r .a", "usage: the task would not get…"},
		{"a", "", "awk -F, NR==1", "usage: the task would not get…"},
		{"a", "", "bash", "usage: the task would not get…"},
		{"a", "--shell", "wc -l<f", "bash --norc -c 'wc -l<f'"},
		{"a b", lines, "flock lock gzip -c ./{}", "flock lock gzip -c './a b'"},
		{"a b", lines, "bash id.sh -c -v ./{}", "bash id.sh -c -v './a b'"},
		{"a b", lines, "flock -w 5 lock -c ./{}", "usage: …the shell would parse"},
		{"a b", lines, "bash -eo pipefail -c ./{}", "usage: …the shell would parse"},
		{"a,b\n1,2", "--csv -", "e {a} runs/{epoch}", "warning: {epoch} is left unchanged…"},
		{"a", lines, "e {} ::: x", "usage: …takes ::: itself, run: gdask --shell -- 'e {} ::: x'"},
		{"a", "", "jq -n 1", "jq -n 1"},
		{"a", "", "jq --version", "jq --version"},
		{"a", "", "jq .a data", "jq .a data"},
		{"a", "", "head -n 5", "usage: the task would not get…"},
		{"a", lines + "--stdout {}.gz", "gzip", "usage: the command has no placeholder…"},
		{"a b", lines, "cp {1} {2}", "usage: …--colsep"},
		{"a 1\nb  2", lines + `--colsep \s`, "rm {1}/{2}", "usage: standard input, line 2 has an extra blank…"},
		{"a,,1", lines + "--colsep ,", "e {1}/{2}", "e a/"},
		{"", "", "e A{3} {} ::: a", "warning: {3} is left unchanged…"},
		{"", "", "e {1}_{3} ::: a", "usage: …has no column {3}"},
		{"a,b\n1,2", "--csv -", "e {a} model-{epoch}.pt", "warning: {epoch} is left unchanged…"},
		{"", "", "e ::: a -j 4 ::: b", "usage: …gdask -j 4 -- e ::: a ::: b"},
		{"", "--array 1 --env SLURM_JOB_ID={#}", "sh id.sh", "SLURM_JOB_ID=1 sh id.sh"},
		{"", "--shell", "scontrol requeue $SLURM_JOB_ID", "usage: the command requeues…"},
		{"", "", "scontrol requeue ::: 7", "scontrol requeue 7"},
	} {
		in := Input{Stdin: strings.NewReader(c[0]), Piped: c[0] != "", Dir: dir, Environ: []string{"HOME=/h"}}
		expect(t, c[:3], outcome(defineIn(in, c[1], strings.Fields(c[2])...)), c[3])
	}
}
