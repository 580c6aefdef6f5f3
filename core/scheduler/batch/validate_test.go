package batch

import (
	"strings"
	"testing"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/status"
)

func specWith(program string, env map[string]any) []byte {
	return must(msgp.AppendIntf(nil, map[string]any{"args": []any{program}, "env": env}))
}

// refusal returns the error of a request, or "".
func (r *rig) refusal(q *SubmitRequest) string {
	s, err := r.Submit(r.now, q, must(ListItems(q.Items)))
	if err != nil {
		return err.Error()
	}

	r.Synced(s.Batch.Number)
	r.turn(false)
	return ""
}

func TestSubmit_RefusesRunningDuplicate(t *testing.T) {
	r := newRig(t)
	submit := func(name, fingerprint string) string {
		q := byItem(name, 2)
		q.Fingerprint = fingerprint
		return r.refusal(q)
	}

	if got := submit("", "a") + submit("", "b") + submit("copy", "a"); got != "" {
		t.Fatal(got)
	}

	r.restart(len(r.records))
	if got := submit("", "a"); !strings.Contains(got, "gdask wait 1") {
		t.Errorf("got %q", got)
	}

	r.turn(false)
	r.runAll()
	if got := submit("", "a"); got != "" {
		t.Errorf("after the first has finished: %s", got)
	}
}

func TestSubmit_RefusesEditedScriptUntilRetry(t *testing.T) {
	r := newRig(t)
	submit := func(tasks int, scripts map[string]string) string {
		q := byItem("a", tasks)
		q.Scripts = scripts
		return r.refusal(q)
	}
	retry := func(scripts map[string]string) {
		r.Synced(must(r.Retry(r.now, RetryRequest{Batch: "a", Scripts: scripts})).Batch.Number)
		r.turn(false)
	}

	old, edited := map[string]string{"/s": "old"}, map[string]string{"/s": "new"}
	if got := submit(1, nil) + submit(1, old) + submit(2, map[string]string{"/s": "old", "/generated": "x"}) + submit(2, old); got != "" {
		t.Fatal(got)
	}

	r.restart(len(r.records))
	if got := submit(3, edited); !strings.Contains(got, "the text of /s") || !strings.HasSuffix(got, "`gdask retry a`") {
		t.Errorf("got %q", got)
	}

	retry(edited)
	if got := submit(3, edited); got != "" {
		t.Errorf("after a retry: %s", got)
	}

	r.runAll()
	retry(old)
	if submit(4, old) == "" {
		t.Error("a retry that had nothing to run has accepted another script")
	}
}

func TestSubmit_KeepsSpecExceptForUnusedArraySize(t *testing.T) {
	r := newRig(t)
	submit := func(tasks int, count, id string, used ...string) string {
		q := byItem("a", tasks)
		q.Spec = specWith("x", map[string]any{"SLURM_ARRAY_TASK_COUNT": count, ArrayIDEnv: id})
		q.ArraySize = used
		return r.refusal(q)
	}
	variables := func() string {
		spec := r.byName["a"].Spec
		return specVariable(spec, "SLURM_ARRAY_TASK_COUNT").Text() + " " + specVariable(spec, ArrayIDEnv).Text()
	}

	if got := submit(2, "2", "first") + submit(1, "1", "second"); got != "" || variables() != "2 first" {
		t.Fatalf("got %q and %q", got, variables())
	}
	if got := submit(4, "4", "third", "SLURM_ARRAY_TASK_COUNT"); !strings.Contains(got, "2 then, 4 now") || !strings.Contains(got, "gdask retry") {
		t.Errorf("got %q", got)
	}
	if got := submit(4, "4", "fourth"); got != "" || variables() != "4 first" {
		t.Errorf("got %q and %q", got, variables())
	}
}

func TestSubmit_AliasNeedsSameProgram(t *testing.T) {
	r := newRig(t)
	submit := func(shell, program string) string {
		q := byItem("a", 1)
		q.Spec = specWith(program, nil)
		q.Identity = map[string]string{"--shell": shell}
		q.IdentityAliases = map[string]string{"--shell": "plain"}
		return r.refusal(q)
	}

	if got := submit("plain", "/bin/sh") + submit("plain", "bash") + submit("sh", "/bin/sh"); got != "" {
		t.Error(got)
	}
	if submit("bash", "bash") == "" || programOf(r.byName["a"].Spec) != "/bin/sh" {
		t.Error("the batch has changed its shell")
	}
}

func TestLegacyJobID(t *testing.T) {
	perTask := placeholder.Template{Type: placeholder.String, Parts: []placeholder.Part{{Text: "1500000000"}, {}}}
	for want, env := range map[string]map[string]any{
		"7":          {"SLURM_ARRAY_TASK_COUNT": "2"},
		"1400000000": {"SLURM_ARRAY_TASK_COUNT": "2", ArrayIDEnv: "1400000000"},
		"1500000000": {"ENVIRONMENT": "BATCH", "SLURM_JOB_NAME": "x", "SLURM_JOB_ID": perTask},
		"":           {"SLURM_JOB_ID": perTask},
	} {
		if got := legacyJobID(&record.Batch{Number: 7, Spec: specWith("", env)}); got != want {
			t.Errorf("%v: got %q, want %q", env, got, want)
		}
	}
}

func TestLegacyImitation_ContinuesOnlyWithItsCommand(t *testing.T) {
	for name, c := range map[string]struct {
		env       map[string]any
		isRefused bool
	}{
		"job script":    {map[string]any{"ENVIRONMENT": "BATCH", "SLURM_JOB_NAME": "x"}, true},
		"wrapped calls": {map[string]any{"_GDASK_JOB_ID": "1"}, true},
		"requeues":      {map[string]any{"_GDASK_REQUEUES": "1"}, true},
		"plain ID":      {map[string]any{"_GDASK_JOB_ID": "1", "SLURM_JOB_ID": "1"}, false},
	} {
		r := newRig(t)
		q := byItem("a", 2)
		q.Spec = specWith("x", c.env)
		q.Command = "x 'y z'"
		r.submit(q)
		r.restart(len(r.records))
		r.CancelLegacyImitations(r.now)

		_, err := r.Retry(r.now, RetryRequest{Batch: "a"})
		state := must(r.List(nil, nil))[0].State
		if (state == status.BatchCancelled) != c.isRefused || (err != nil) != c.isRefused {
			t.Errorf("%s: got %s and %v", name, state, err)
		}
		if !c.isRefused {
			continue
		}

		q.ID = "again"
		if want := "gdask retry a -- x 'y z'"; !strings.Contains(err.Error(), want) || !strings.Contains(r.refusal(q), want) {
			t.Errorf("%s: got %v", name, err)
		}

		r.Synced(must(r.Retry(r.now, RetryRequest{Batch: "a", Definition: &Definition{Spec: specWith("x", nil)}})).Batch.Number)
		r.turn(false)
		if n := r.runAll(); n != 2 {
			t.Errorf("%s: %d tasks ran", name, n)
		}
	}
}
