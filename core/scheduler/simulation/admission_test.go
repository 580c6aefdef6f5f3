package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// A task tells the plugin what to do with it in the annotation "decision".
const (
	addRetry = "add a retry"
	reject   = "reject"
	fail     = "fail"
	hang     = "hang"
)

const forbiddenBatch = "forbidden" // ends the names of the batches that the plugin rejects

// failsFirst succeeds only if it is retried.
var failsFirst = gdask.Func[int]("fails-first", func(ctx context.Context, id int, d time.Duration) (int, error) {
	_, err := takeEffect(ctx, id, d)
	if err == nil && withModel(current.Load().checker, func(m *model) int { return m.starts[id] }) < 2 {
		return 0, errNotYet
	}
	return id, err
})

// admissionStages returns a slow plugin if the plan has the workload for it. It also delays the plan's other workloads.
func (w *world) admissionStages() []admission.Stage {
	if !slices.Contains(w.workloads, "admit") {
		return nil
	}

	var mu sync.Mutex
	rng := w.random(fmt.Sprint("plugin", w.newID()))
	decide := func(ctx context.Context, r *admission.Request) error {
		mu.Lock()
		delay := logUniform(rng, 10*time.Microsecond, 100*time.Millisecond)
		isDown := r.Kind == admission.RegisterWorker && rng.IntN(4) == 0
		mu.Unlock()

		if err := wait.Sleep(ctx, delay); err != nil {
			return err
		}
		if isDown {
			return errors.New("it has exited")
		}
		if r.Kind == admission.Batch && strings.HasSuffix(r.Name, forbiddenBatch) {
			return admission.Reject("not this batch")
		}
		return w.decideGroups(ctx, r.Groups)
	}
	return []admission.Stage{{Name: "policy", Plugin: admission.Func(decide), Timeout: 2 * time.Second}}
}

func (w *world) decideGroups(ctx context.Context, groups []*admission.Group) error {
	for _, g := range groups {
		switch g.Annotations["decision"] {
		case reject:
			return admission.Reject("not this task")
		case fail:
			return errors.New("it has exited")
		case hang:
			<-ctx.Done()
			return context.Cause(ctx)
		case addRetry:
			id, _ := g.Annotations["id"].(float64)
			if withModel(w.checker, func(m *model) int { return m.starts[int(id)] }) > 0 {
				return admission.Reject("this task has been admitted before")
			}
			g.Retries = 1
		}
	}
	return nil
}

func decided(key, decision string, id int) gdask.Options {
	return gdask.Options{Key: key, Annotations: map[string]any{"decision": decision, "id": id}}
}

func (u *user) admit() {
	switch decision := pick(u.rng, addRetry, addRetry, reject, reject, fail, hang); decision {
	case addRetry:
		id := u.newID()
		f := keep(u, failsFirst.With(decided(fmt.Sprintf("changed-%d.", id), addRetry, id)).Submit(u.client.Client, id, u.duration()))
		u.expect(guaranteeAdmission, f, id, lostSubmissions)
	case hang: // the plugin is then skipped for the client's next messages, which other workloads must not lose
		u.visit(func(c *gdask.Client) bool { return u.submitForbidden(c, hang) })
	default:
		u.submitForbidden(u.client.Client, decision)
	}
}

// submitForbidden checks that a task and its dependent fail, and that their keys can then be used again.
func (u *user) submitForbidden(c *gdask.Client, decision string) bool {
	id := u.newID()
	key := fmt.Sprintf("forbidden-%d.", id)
	u.forbid(id)

	u.logf("submits %s, which the plugin will %s", key, decision)
	f := keep(u, effect.With(decided(key, decision, id)).Submit(c, id, u.duration()))
	u.maybeSleep()
	dependent := u.submit(c, "after-"+key, id, f)
	if u.rng.IntN(3) > 0 {
		u.expectRejection(key, pick(u.rng, f, dependent).Exception(u.ctx), decision != reject)
	}
	if decision == hang {
		return true
	}

	u.release()
	return u.expect(guaranteeAdmission, u.submit(c, "after-"+key, id, u.submit(c, key, id)), mix(id, id))
}

func (u *user) forbid(ids ...int) {
	u.update(func(m *model) {
		for _, id := range ids {
			m.forbidden[id] = true
		}
	})
}

func (u *user) expectRejection(key string, err error, isUnavailable bool) {
	rejection, isRejection := errors.AsType[*admission.Error](err)
	if !isRejection || rejection.Plugin != "policy" || rejection.Unavailable != isUnavailable {
		u.succeeded(guaranteeAdmission, key, fmt.Errorf("what was not admitted gave %w", err))
	}
}
