package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// workloads holds the operations that programs repeat. Each checks its own observations.
var workloads = map[string]func(*user){
	"graph":    (*user).graph,
	"once":     (*user).once,
	"redefine": (*user).redefine,
	"cancel":   (*user).cancel,
	"retry":    (*user).retry,
	"forget":   (*user).forget,
	"nested":   (*user).nested,
	"spill":    (*user).spill,
	"scatter":  (*user).scatterAgain,
	"fresh":    (*user).scatterFresh,
	"dataset":  (*user).dataset,
	"actor":    (*user).actor,
	"pipeline": (*user).pipeline,
	"lock":     (*user).lock,
	"pooled":   (*user).pooledLock,
	"queue":    (*user).putOrGet,
	"variable": (*user).variable,
	"batch":    (*user).batch,
	"admit":    (*user).admit,
	"crashing": (*user).crashing,
	"runaway":  (*user).runaway,
	"overrun":  (*user).overrun,
}

// A user repeats one workload in one client.
type user struct {
	*world
	client *client
	name   string
	rng    *rand.Rand
	queue  *gdask.Queue[int]

	// These belong to the current operation.
	ctx   context.Context
	start time.Time
	held  []gdask.AnyFuture // the garbage collector runs outside the bubble, so futures are released explicitly
}

// maxOperations limits a user whose operations take almost no simulated time.
const maxOperations = 100

func (u *user) repeat(operation func(*user)) {
	for range maxOperations {
		if time.Now().After(u.stopAt) {
			return
		}

		ctx, cancel := context.WithTimeout(context.Background(), patience)
		u.ctx = ctx
		u.start = time.Now()
		operation(u)
		u.release()
		cancel()

		u.count(func(s *totals) { s.operations++ })
		if u.rng.IntN(3) > 0 {
			sleep(logUniform(u.rng, 100*time.Microsecond, 4*time.Second))
		}
	}
}

func (u *user) logf(format string, args ...any) {
	u.history.addf("%s %s", u.name, fmt.Sprintf(format, args...))
}

func (u *user) duration() time.Duration { return logUniform(u.rng, time.Microsecond, time.Second) }
func (u *user) either() bool            { return u.rng.IntN(2) == 0 }

// maybeSleep lets messages arrive half of the time.
func (u *user) maybeSleep() {
	if u.either() {
		sleep(u.duration())
	}
}

func keep[T any](u *user, f *gdask.Future[T]) *gdask.Future[T] {
	u.held = append(u.held, f)
	return f
}

func (u *user) release() {
	gdask.Release(u.held...)
	u.held = nil
}

// submit submits a task under a key, with the result mix(id, inputs...).
func (u *user) submit(c *gdask.Client, key string, id int, inputs ...any) *gdask.Future[int] {
	return u.submitCall(c, u.rng, key, id, inputs...)
}

// submitCall is like submit, and lets rng choose the function and the duration.
func (u *user) submitCall(c *gdask.Client, rng *rand.Rand, key string, id int, inputs ...any) *gdask.Future[int] {
	u.logf("submits %s with ID %d", key, id)
	function := pick(rng, node, stubborn).With(gdask.Options{Key: key})
	return keep(u, function.Submit(c, append([]any{id, logUniform(rng, time.Microsecond, time.Second)}, inputs...)...))
}

// submitNode submits a node of a fixed graph with its inputs, and returns its result. A node always has the same key and call.
func (u *user) submitNode(c *gdask.Client, base, n int) (*gdask.Future[int], int) {
	shape := u.random(fmt.Sprint("node", n))
	var inputs []any
	var values []int
	for range min(n, shape.IntN(3)) {
		input, value := u.submitNode(c, base, shape.IntN(n))
		if u.either() {
			defer input.Release()
		}
		inputs = append(inputs, input)
		values = append(values, value)
	}
	return u.submitCall(c, shape, fmt.Sprintf("node-%d.", base+n), base+n, inputs...), mix(base+n, values...)
}

// graph shares its keys with the other client, and often releases them while they run.
func (u *user) graph() {
	f, want := u.submitNode(u.client.Client, 0, u.rng.IntN(12))
	if u.rng.IntN(3) == 0 {
		sleep(u.duration())
		return
	}
	u.expect(guaranteeResult, f, want)
}

func (u *user) once() {
	id := u.newID()
	f := keep(u, effect.Submit(u.client.Client, id, 2*u.duration()))
	u.expect(guaranteeResult, f, id)
	u.checkRuns(guaranteeSingleRun, f.Key(), id, lostSubmissions)
}

// redefine gives the same three keys a new meaning each time, often while the old tasks run or their results travel.
func (u *user) redefine() {
	c := u.client.Client
	id := u.newID()
	left := u.submit(c, u.name+"-left", id)
	right := u.submit(c, u.name+"-right", -id)
	both := u.submit(c, u.name+"-both", id, left, right)

	switch u.rng.IntN(4) {
	case 0:
		sleep(u.duration())
	case 1:
		sleep(u.duration())
		u.logf("cancels %s and %s", left.Key(), right.Key())
		gdask.Cancel(left, right)
	case 2:
		u.expect(guaranteeNewLife, left, mix(id))
	default:
		u.expect(guaranteeNewLife, both, mix(id, mix(id), mix(-id)))
	}
}

// cancel submits two tasks again while it still has their cancelled futures.
func (u *user) cancel() {
	c := u.client.Client
	id := u.newID()
	inputKey := fmt.Sprintf("input-%d.", id)
	dependentKey := fmt.Sprintf("dependent-%d.", id)

	oldInput := u.submit(c, inputKey, 1)
	oldDependent := u.submit(c, dependentKey, 1, oldInput)
	u.maybeSleep()
	u.logf("cancels %s", inputKey)
	oldInput.Cancel()

	u.maybeSleep()
	input := u.submit(c, inputKey, id)
	dependent := u.submit(c, dependentKey, id, input)
	var costs []cost
	if u.either() { // neither may reach the new tasks, unless the old dependent shares one because a report was lost
		costs = append(costs, lostReports)
		gdask.Cancel(oldInput, oldDependent)
		gdask.Release(oldInput, oldDependent)
	}
	if !u.expect(guaranteeCancel, dependent, mix(id, id), costs...) {
		return
	}

	if !oldDependent.Cancelled() && !u.mayHaveCost(u.start, lostReports, lostClient(u.client.process.host)) {
		u.fail(guaranteeCancel, dependentKey, "%s cancelled %v, but its dependent is %v", u.name, oldInput, oldDependent)
	}
}

// retry repairs the cause of a failure, and runs the task again. It then changes the result, and does so once more.
func (u *user) retry() {
	c := u.client.Client
	id := u.newID()
	f := keep(u, flaky.With(gdask.Options{Key: fmt.Sprintf("flaky-%d.", id)}).Submit(c, id))
	dependent := u.submit(c, fmt.Sprintf("after-flaky-%d.", id), id, f)

	err := dependent.Exception(u.ctx)
	if _, failed := errors.AsType[*gdask.TaskError](err); !failed {
		u.succeeded(guaranteeResult, f.Key(), fmt.Errorf("a task that fails gave %w", err))
		return
	}

	u.update(func(m *model) { m.versions[id] = 1 })
	if u.rng.IntN(3) == 0 {
		u.release()
		f = keep(u, flaky.With(gdask.Options{Key: f.Key()}).Submit(c, id))
		u.expect(guaranteeNewLife, f, 1)
		return
	}

	u.logf("retries %s", f.Key())
	if !u.succeeded(guaranteeRetry, f.Key(), pick(u.rng, f, dependent).Retry(u.ctx)) ||
		!u.expect(guaranteeRetry, dependent, mix(id, 1)) || !u.expect(guaranteeRetry, f, 1) {
		return
	}

	u.update(func(m *model) { m.versions[id] = 2 })
	u.logf("retries %s", f.Key())
	if u.succeeded(guaranteeRetry, f.Key(), f.Retry(u.ctx)) {
		u.expect(guaranteeRetry, f, 2)
	}
}

// visit runs a short program on the client's host, and reports whether it succeeded and closed without an error.
func (u *user) visit(program func(c *gdask.Client) bool) bool {
	c, err := u.connect(fmt.Sprint("visitor", u.newID()), u.client.process.host, nil)
	if err != nil { // nothing is promised before a client has connected
		return false
	}

	succeeded := program(c.Client)
	u.release()
	if err := c.Close(); err != nil { // the scheduler did not confirm its changes in time
		u.logf("cannot close %s: %v", c.process.name, err)
		return false
	}
	return succeeded
}

func (u *user) forget() {
	id := u.newID()
	var key string
	submitted := u.visit(func(c *gdask.Client) bool {
		f := keep(u, effect.Submit(c, id, u.duration()))
		key = f.Key()
		gdask.FireAndForget(f)
		return true
	})

	hasFinished := func(m *model) bool { return m.finishes[id] > 0 }
	for submitted && !withModel(u.checker, hasFinished) {
		if u.clusterMayClose() && !withModel(u.checker, hasFinished) {
			u.fail(guaranteeFireAndForget, key, "closing the cluster would not wait for %s of %s", key, u.name)
			return
		}

		if wait.Sleep(u.ctx, time.Second) != nil {
			u.fail(guaranteeFireAndForget, key, "%s of %s never finished", key, u.name)
			return
		}
	}
}

// clusterMayClose reports whether the scheduler tells the cluster's owner that no accepted work is left.
func (u *user) clusterMayClose() bool {
	ctx, cancel := context.WithTimeout(u.ctx, time.Second)
	defer cancel()

	pool := wire.NewPool(u.client.process.transports().Dial, wire.Settings{}, 0)
	defer pool.Close()

	reply, err := pool.CallOnce(ctx, schedulerAddress, must(wire.NewRequest(acceptedwork.Op)))
	field, _ := reply.Field("tasks")
	tasks, ok := field.AsString()
	return err == nil && ok && tasks == ""
}

func (u *user) nested() {
	id := u.newID()
	u.expect(guaranteeResult, keep(u, parent.Submit(u.client.Client, id, u.duration())), mix(id, 1))
}

// spill needs more values at once than a worker keeps in memory.
func (u *user) spill() {
	var values []*gdask.Future[[]byte]
	want := 0
	for range 4 {
		id := u.rng.IntN(8)
		values = append(values, keep(u, large.Submit(u.client.Client, id)))
		want += id * largeValueSize
	}

	sleep(u.duration())
	u.expect(guaranteeResult, keep(u, sumLarge.Submit(u.client.Client, values)), want)
}

// scatterAgain uses the same two values, and so the same keys, in both clients.
func (u *user) scatterAgain() { u.scatter(u.rng.IntN(2)) }

// scatterFresh uses a value that no other operation has.
func (u *user) scatterFresh() {
	value := 1000 + u.newID()
	key := u.scatter(value)
	if key == "" || u.either() {
		return
	}

	// The key's next life is a task, which may still be running when the value is scattered again.
	u.release()
	task := u.submit(u.client.Client, key, u.newID())
	u.maybeSleep()
	task.Cancel()
	u.scatter(value)
}

// scatter returns the value's key, or "" if it has none.
func (u *user) scatter(value int) (key string) {
	c := u.client.Client
	futures, err := gdask.Scatter(u.ctx, c, []int{value}, gdask.ScatterOptions{Broadcast: u.rng.IntN(3) == 0})
	if !u.succeeded(guaranteeScatter, "int-", err) {
		return ""
	}

	f := keep(u, futures[0])
	u.logf("has scattered %s", f.Key())
	if !f.Done() && !u.mayHaveCost(u.start, lostValues, lostSubmissions, lostReports, lostClient(u.client.process.host)) {
		u.fail(guaranteeScatter, f.Key(), "%s got %v from Scatter", u.name, f)
	}

	id := u.newID()
	_, err = u.submit(c, fmt.Sprintf("uses-%s-%d.", f.Key(), id), id, f).Result(u.ctx)
	if u.succeeded(guaranteeScatter, f.Key(), err, lostValues) {
		u.expect(guaranteeScatter, f, value, lostValues)
	}
	return f.Key()
}
