//go:build unix

package slurm

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/processlimits"
)

func TestScript_Logs(t *testing.T) {
	for _, c := range []struct{ header, option, variable, name, want string }{
		{name: "12", want: "/d%/slurm-12.out /d%/slurm-12.out"},
		{option: "--array=1-3", name: "12_3", want: "/d%/slurm-12_3.out /d%/slurm-12_3.out"},
		{header: "-J fit -o %x-%3a-%j.%N -e /e/%A%% -D sub", name: "12_3", want: "/d%/sub/fit-003-14.n1 /e/12%"},
		{header: "-o a", variable: "SBATCH_OUTPUT=%x", name: "12", want: "/d%/job.sh /d%/job.sh"},
		{header: "-o a -e /dev/null", option: "--output=b", name: "12", want: "/d%/b "},
		{header: `-o 'a\\%j'`, name: "12", want: "/d%/a%j /d%/a%j"},
	} {
		s := &Script{Path: "/p/job.sh", Text: "#!/bin/sh\n#SBATCH " + c.header, Options: strings.Fields(c.option), Directory: "/d%"}
		s.Environ = strings.Fields(c.variable)

		logs := (&Job{Name: c.name, Host: "n1.site", ownNumber: "14"}).Logs(s.Logs())
		if got := strings.Join(logs[:], " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestScript_DefaultsYieldToItsOwnOptions(t *testing.T) {
	config := `{"partition": "a", "account": "b", "qos": "c", "options": ["--mem=1G", "--hint=nomultithread"], "poll-interval": "5s"}`
	defaults, interval, err := ScriptDefaults([]byte(config), "")
	if err != nil || interval != 5*time.Second {
		t.Fatal(interval, err)
	}

	s := &Script{Text: "#!/bin/sh\n#SBATCH -p own --mem-per-cpu=1", Environ: []string{"SBATCH_QOS=own"}}
	s.AddDefaults(defaults)
	if want := []string{"--account=b", "--hint=nomultithread"}; !slices.Equal(s.Options, want) {
		t.Errorf("got %q", s.Options)
	}

	if _, _, err := ScriptDefaults([]byte(`{"prologue": ["module load x"]}`), ""); err == nil {
		t.Error("the prologue is ignored")
	}
}

// withCommand returns an environment in which a Slurm command is a script.
func withCommand(t *testing.T, dir, name, script string) []string {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
	return []string{"PATH=" + dir + ":/usr/bin:/bin", "SLURM_CONF=" + dir, "DIR=" + dir}
}

func TestScript_SubmitsItsTextDespiteEdit(t *testing.T) {
	dir := t.TempDir()
	s := &Script{Path: dir + "/job.sh", Text: "#!/bin/sh\nold\n", Directory: dir, Limits: processlimits.Limits{processlimits.Umask: 0o027}}
	if err := os.WriteFile(s.Path, []byte(s.Text), 0o600); err != nil {
		t.Fatal(err)
	}

	withCommand(t, dir, "scancel", `echo "cancel $2" >>"$DIR/calls"`)
	s.Environ = withCommand(t, dir, "sbatch", `for last; do :; done; echo new >job.sh
echo "$(tail -n 1 "$last") $(umask) $4" | sed 's,/.*,FILE,' >>calls; grep -c . calls`)

	id, _, err := s.Submit(t.Context(), "tag")
	calls, _ := os.ReadFile(dir + "/calls")
	if want := "new 0027 FILE\ncancel 1\nold 0027 --job-name=job.sh\n"; id != "3" || err != nil || string(calls) != want {
		t.Errorf("got job %q and %v after:\n%s", id, err, calls)
	}
	if copies, _ := filepath.Glob(dir + "/.gdask*"); copies != nil {
		t.Errorf("left %q", copies)
	}
}

func TestScript_TellsRefusalFromLostResponse(t *testing.T) {
	for script, want := range map[string]bool{
		"echo 'sbatch: error: Invalid partition' >&2; exit 1":                  true,
		"echo 'sbatch: error: Socket timed out on send/recv' >&2; exit 1":      false,
		"echo 'sbatch: error: Unable to contact slurm controller' >&2; exit 1": false,
		"true": false,
	} {
		dir := t.TempDir()
		s := &Script{Path: dir + "/job.sh", Text: "#!/bin/sh", Directory: dir, Environ: withCommand(t, dir, "sbatch", script)}
		if _, _, err := s.Submit(t.Context(), "tag"); err == nil || IsRefusal(err) != want {
			t.Errorf("%s: got %v", script, err)
		}
	}
}

func TestSite_OnlyCompletedJobSucceeds(t *testing.T) {
	for line, want := range map[string]string{
		"COMPLETED|0":     "",
		"COMPLETED|0:0":   "",
		"COMPLETING|0":    "not over",
		"PENDING|0":       "not over",
		"REQUEUE_HOLD|0":  "not over",
		"SOMETHING_NEW|0": "not over",
		"FAILED|768":      "exit code 3",
		"FAILED|0:9":      "signal 9",
		"FAILED|0":        "Slurm reports FAILED, None",
		"TIMEOUT|0":       "out of time",
		"CANCELLED|0":     "Slurm reports CANCELLED",
		"PREEMPTED|0":     "Slurm reports PREEMPTED",
		"NODE_FAIL|-2":    "Slurm reports NODE_FAIL",
	} {
		j, _ := parseJob("12_3|" + line + "|900|n1|None|14|800|1|a|b|c " + TagPrefix + "x-y|")
		e := j.export(time.Unix(2000, 0))
		got := e.Failure
		if !e.HasEnded {
			got = "not over"
		}
		if got != want || (e.HasEnded && (e.ExitCode == 0) != (want == "")) || e.Tag != TagPrefix+"x-y" {
			t.Errorf("%s: got %+v", line, e)
		}
	}
}

func TestSite_RecallsOnlyJobsThatHaveEnded(t *testing.T) {
	dir := t.TempDir()
	site := Site{Environ: withCommand(t, dir, "sacct", `echo '12_1|COMPLETED|0:0|900|n1|None|13|800|1|job|
12_2|RUNNING|0:0|Unknown|n1|None|14|800|1|job|
12_3|CANCELLED by 1000|0:0|900|n1|None|12|800|1|job|'`)}

	jobs := site.Recall(t.Context(), []string{"12"})
	if len(jobs) != 2 || jobs[0].Failure != "" || jobs[0].Duration != 100*time.Second || !jobs[1].WasCancelled {
		t.Errorf("got %+v", jobs)
	}
}

func TestQueue_KeepsRenamedJobInItsPool(t *testing.T) {
	q := &queue{names: map[string]string{"7": "gdask-a.job-1"}}
	for _, name := range []string{"gdask-a.job-2+", "renamed"} {
		submitted, _ := parseJob("7|RUNNING|0|NONE|n1|None|7|0|1|renamed||")
		listed, _ := parseJob("8_1|RUNNING|0|NONE|n1|None|9|0|1|" + name + "||")
		jobs := []slurmJob{submitted, listed}

		q.restoreNames(jobs)
		if jobs[0].id != "job-1" || jobs[1].id != "job-3" || jobs[1].pool != "gdask-a" {
			t.Errorf("got %+v", jobs)
		}
	}
}

func TestLogs_MatchMessagesOfAllReleases(t *testing.T) {
	for _, prefix := range []string{"slurmstepd-n1: ", "[2027-01-10T08:35:08.123] "} {
		if !isCancellationNotice(prefix + "error: *** JOB 3 ON n1 CANCELLED AT 2027-01-10T08:35:08 ***") {
			t.Errorf("%q hides a cancellation", prefix)
		}
		for _, text := range []string{"Job 3 exceeded memory limit (9 > 8), being killed", "Detected 1 oom_kill event in StepId=3.batch."} {
			if !oomMessage().MatchString(prefix + "error: " + text) {
				t.Errorf("%q hides %q", prefix, text)
			}
		}
	}
}
