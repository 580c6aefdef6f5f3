package batch

import "testing"

func inJob(q *SubmitRequest, job string) *SubmitRequest {
	q.ID += job
	q.Environment = []byte("A=1\x00=session=SLURM_JOB_ID=" + job + "\x00")
	return q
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
	if job := jobOf([]byte(first + "=session=SLURM_RESTART_COUNT=0\x00")); job != "5" {
		t.Errorf("got %q for a first run with a count", job)
	}
}
