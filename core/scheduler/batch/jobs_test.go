package batch

import (
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/placeholder"
)

func specWith(stdout string, env map[string]any) []byte {
	return must(msgp.AppendIntf(nil, map[string]any{"env": env, "stdout": stdout}))
}

func inJob(q *SubmitRequest, job string) *SubmitRequest {
	q.ID += job
	q.Environment = []byte("A=1\x00=session=SLURM_JOB_ID=" + job + "\x00")
	return q
}

func TestJobID_OfEarlierReleases(t *testing.T) {
	perTask := placeholder.Template{Type: placeholder.String, Parts: []placeholder.Part{{Text: "1500000000"}, {}}}
	for want, env := range map[string]map[string]any{
		"7":          {"SLURM_ARRAY_TASK_COUNT": "2"},
		"1400000000": {"SLURM_ARRAY_TASK_COUNT": "2", ArrayIDEnv: "1400000000"},
		"1500000000": {"ENVIRONMENT": "BATCH", "SLURM_JOB_ID": perTask},
		"":           {"SLURM_JOB_ID": perTask},
	} {
		if got := earlierJobID(&record.Batch{Number: 7, Spec: specWith("", env)}); got != want {
			t.Errorf("%v: got %q, want %q", env, got, want)
		}
	}
}

func TestRenewedSpec_KeepsWhatFinishedTasksSaw(t *testing.T) {
	old := specWith("old.log", map[string]any{"SLURM_ARRAY_TASK_COUNT": "4", "SLURM_JOB_ID": "old", "SLURM_SUBMIT_HOST": "old"})
	next := specWith("new.log", map[string]any{"SLURM_ARRAY_TASK_COUNT": "2", ArrayIDEnv: "new", "SLURM_JOB_ID": "new", "SLURM_SUBMIT_HOST": "new"})

	for grows, count := range map[bool]string{false: "4", true: "2"} {
		spec := renewedSpec(old, next, grows)
		for name, want := range map[string]string{"SLURM_ARRAY_TASK_COUNT": count, ArrayIDEnv: "", "SLURM_JOB_ID": "old", "SLURM_SUBMIT_HOST": "new"} {
			if got := specVariable(spec, name).Text(); got != want {
				t.Errorf("grows=%v: %s is %q, want %q", grows, name, got, want)
			}
		}
		if fields, _, _ := msgp.ReadMapStrIntfBytes(spec, nil); fields["stdout"] != "old.log" {
			t.Errorf("got %v", fields["stdout"])
		}
	}
}

func TestMachine_HoldsBatchesOfEarlierJob(t *testing.T) {
	r := newRig(t)
	for _, q := range []*SubmitRequest{byItem("a", 1), byItem("b", 1), byItem("c", 1), byItem("d", 1, "c")} {
		r.submit(inJob(q, "1"))
	}
	r.submit(byItem("login", 1))
	r.restart(len(r.records))

	submit := func(name string) {
		q := inJob(byItem(name, 1), "2")
		r.HoldEarlierJobs(q.Environment)
		r.submit(q)
	}
	wantRuns := func(want int) {
		t.Helper()
		r.turn(false)
		if got := r.runAll(); got != want {
			t.Fatalf("%d tasks ran, want %d", got, want)
		}
	}

	submit("a")
	wantRuns(2)

	r.Continue([]string{"d"})
	submit("a")
	wantRuns(2)

	submit("b")
	wantRuns(1)

	r.restart(len(r.records))
	for name, job := range map[string]string{"a": "2", "b": "2", "c": "1"} {
		if got := r.byName[name].job; got != job {
			t.Errorf("%s has the environment of job %q, want %q", name, got, job)
		}
	}
}

func TestJobOf_DiffersAfterRequeue(t *testing.T) {
	const first = "=session=SLURM_JOB_ID=5\x00"
	if job := jobOf([]byte(first)); job != "5" || jobOf([]byte(first+"=session=SLURM_RESTART_COUNT=1\x00")) == job {
		t.Errorf("got %q for the first run, or the same for both", job)
	}
}

func TestRenewedSpec_MovesTheTaskID(t *testing.T) {
	for _, names := range [][2]string{{"SLURM_JOB_ID", command.JobIDEnv}, {command.JobIDEnv, "SLURM_JOBID"}} {
		spec := renewedSpec(specWith("", map[string]any{names[0]: "old"}), specWith("", map[string]any{names[1]: "new"}), false)
		if from, to := specVariable(spec, names[0]).Text(), specVariable(spec, names[1]).Text(); from != "" || to != "old" {
			t.Errorf("%q: got %q and %q", names, from, to)
		}
	}
}

func TestMachine_TellsSweepFromDuplicate(t *testing.T) {
	for name, change := range map[string]func(*SubmitRequest){
		"nothing":     func(*SubmitRequest) {},
		"script":      func(q *SubmitRequest) { q.Spec = specWith("", map[string]any{command.ScriptEnv: "new"}) },
		"files":       func(q *SubmitRequest) { q.Files = "new" },
		"environment": func(q *SubmitRequest) { q.Environment = []byte("A=2\x00") },
		"threads":     func(q *SubmitRequest) { q.Options.Threads = 2 },
	} {
		r := newRig(t)
		var notes []string
		for _, id := range []string{"first", "second"} {
			q := byItem("", 1)
			q.ID, q.Files, q.Environment = id, "old", []byte("A=1\x00")
			if id == "second" {
				change(q)
			}
			notes = r.submit(q).Notes
		}

		if (notes != nil) != (name == "nothing") {
			t.Errorf("with a change of %s: got %q", name, notes)
		}
	}
}
