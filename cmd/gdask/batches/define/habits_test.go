package define

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDefine_Habits(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "job.sh"), []byte("#SBATCH --mem=4G\nsource $SLURM_ARRAY_TASK_ID\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	const lines = "--each-line - "
	for _, c := range [][4]string{ // standard input, flags, arguments, outcome
		{"a", "", "find . -exec ls {} ;", "find . -exec ls {} ';'"},
		{"", "", "parallel echo {} ::: a b", "parallel echo {} ::: a b"},
		{"a", "", "tool --json {}", "warning: …\ntool --json {}"},
		{"a", "", "tool x", "tool x"},
		{"a", lines, "tool {0} {}", "warning: {0} …\ntool {0} a"},
		{"a", lines, "tool '{}'", "warning: …with its quotes"},
		{"1", lines + "--shell", `echo $"{}"`, "warning: the script runs under /bin/sh…"},
		{"a", "", "echo {}", "warning: …--each-line -"},
		{"a", "-I @", "echo @", "usage: …--each-line -"},
		{"", "", "echo {}", "warning: …\necho {}"},
		{"", "", "echo ::: done :::", "warning: …\necho ::: done :::"},
		{"", "", "grep -c > {} ::: a", "grep -c '>' a"},
		{"", "", "e ::: --shell", "warning: --shell is an item…"},
		{"", "", "touch :::", "warning: …empty; give it items, or use --each-line for a list that may be empty\ntouch :::"},
		{"a", lines + "--shell", `x=$(cat {}); echo "$x"`, "warning: the script runs under /bin/sh…"},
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
		{"a", lines + "--shell", `echo '{}\t'`, "warning: the script runs under /bin/sh…"},
		{"a", lines + "--stdout ~/{}", "e", "e >/h/a"},
		{"a.", lines, "e {.}", "warning: …ends with a dot"},
		{"a\n#b", lines, "e {}", "warning: standard input, line 2 starts with #…"},
		{"a\nb", "--csv -", "e {}", "warning: the first row…"},
		{"job.sh\nb", "--csv -", "e {}", "warning: the first row…"},
		{"", "--array 1", "bash job.sh", "warning: #SBATCH lines are ignored; to apply them, add --sbatch-header…\nbash job.sh"},
		{"", "", "bash job.sh", "warning: …SLURM_ARRAY_TASK_ID is not set"},
		{"", "", "./job.sh", "warning: ./job.sh has Bash syntax…"},
		{"", "", "sbatch job.sh", "sbatch job.sh"},
	} {
		in := Input{Stdin: strings.NewReader(c[0]), Piped: c[0] != "", Dir: dir, Environ: []string{"HOME=/h"}}
		expect(t, c[:3], outcome(defineIn(in, c[1], strings.Fields(c[2])...)), c[3])
	}
}
