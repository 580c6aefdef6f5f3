package gdask_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

var (
	errEmpty   = gdask.RegisterError("test.empty", errors.New("the file is empty"))
	failWith   = gdask.Func[int]("failwith", func(which string) (int, error) { return 0, errorNamed(which) })
	openPicky  = gdask.ActorFunc[*picky]("openpicky", func() *picky { return &picky{} })
	nestedFail = gdask.Func[int]("nestedfail", callOtherActor)
	waitForEnd = gdask.Func[int]("waitforend", func(ctx context.Context) (int, error) {
		<-ctx.Done()
		return 0, ctx.Err()
	})
)

func init() { gdask.RegisterErrorType[*syntaxError]("test.syntax") }

type syntaxError struct{ Line int }

func (e *syntaxError) Error() string { return fmt.Sprintf("syntax error in line %d", e.Line) }

// picky is an actor whose only method fails.
type picky struct{}

func (*picky) Fail(which string) error { return errorNamed(which) }

func errorNamed(which string) error {
	switch which {
	case "empty":
		return fmt.Errorf("reading: %w", errEmpty)
	case "syntax":
		return fmt.Errorf("parsing: %w", &syntaxError{Line: 3})
	case "missing":
		_, err := os.Open("/does/not/exist")
		return err
	}
	return errors.New(which)
}

func TestErrors_MatchWithErrorsIs(t *testing.T) {
	for kind, o := range clusterKinds {
		t.Run(kind, func(t *testing.T) {
			ctx := testContext(t, time.Minute)
			c := newClient(t, ctx, o)
			critic, err := openPicky.Submit(c).Result(ctx)
			must(t, err)

			ways := map[string]func(which string) error{
				"task":      func(which string) error { return errorOf(failWith.Submit(c, which).Result(ctx)) },
				"dependent": func(which string) error { return errorOf(inc.Submit(c, failWith.Submit(c, which)).Result(ctx)) },
				"actor":     func(which string) error { return errorOf(gdask.Call[any](ctx, critic, "Fail", which).Result(ctx)) },
				"Run":       func(which string) error { return errorOf(gdask.Run(ctx, c, failWith, gdask.RunOptions{}, which)) },
				"scheduler": func(which string) error { return errorOf(gdask.RunOnScheduler(ctx, c, failWith, which)) },
			}

			for way, fail := range ways {
				if err := fail("empty"); !errors.Is(err, errEmpty) || errors.Is(err, fs.ErrNotExist) {
					t.Errorf("%s: %v", way, err)
				}
				if err := fail("missing"); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("%s: %v", way, err)
				}
				if e, ok := errors.AsType[*syntaxError](fail("syntax")); !ok || e.Line != 3 {
					t.Errorf("%s: %v", way, e)
				}
			}

			err = errorOf(waitForEnd.With(gdask.Options{Timeout: time.Millisecond}).Submit(c).Result(ctx))
			if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
				t.Errorf("timeout: %v", err)
			}
		})
	}
}

// A task that uses a client or an actor may return their errors.
func TestErrors_PackageErrorsRoundTrip(t *testing.T) {
	k := wire.StrKey("x-1")
	for _, err := range []error{
		&gdask.KilledWorkerError{
			Task:     &gdask.TaskError{Key: k, Message: "m", Stack: "s"},
			Attempts: []gdask.WorkerDeath{{Name: "0", Reported: true, ExitCode: 7}},
		},
		&gdask.TaskError{Key: k, Message: "m", Stack: "s"},
		&gdask.ActorLostError{Key: k, Address: "tcp://x:1", Err: errors.New("gone")},
		&gdask.ActorCallError{Key: k, Method: "M", Message: "m", Stack: "s"},
		&gdask.CancelledError{Key: k, Reason: "user", Msg: "m"},
		gdask.ErrReschedule, gdask.ErrNotFound, gdask.ErrNotHeld,
	} {
		got := knownerrors.Decode(knownerrors.Encode(fmt.Errorf("wrapped: %w", err)))
		if !slices.ContainsFunc(got, func(g error) bool { return reflect.DeepEqual(g, err) }) {
			t.Errorf("%#v became %#v", err, got)
		}
	}
}

// callOtherActor returns another task's error unchanged.
func callOtherActor(ctx context.Context, which string) (int, error) {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	return failWith.With(gdask.Options{Key: "nested culprit"}).Submit(c, which).Result(ctx)
}

// Each error names the failed task exactly once.
func TestErrors_IdentifyFailedTask(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, clusterKinds["threads"])
	culprit := failWith.With(gdask.Options{Key: "culprit"})
	slow := waitForEnd.With(gdask.Options{Key: "slow", Timeout: time.Millisecond})
	secret := keepSecret.With(gdask.Options{Key: "secret"})
	for want, err := range map[string]error{
		`task secret: result of "keepsecret": cannot send a gdask_test.secretive to another process: field age`: errorOf(secret.Submit(c).Result(ctx)),
		"task culprit: no luck":                  errorOf(inc.Submit(c, inc.Submit(c, culprit.Submit(c, "no luck"))).Result(ctx)),
		"task nested culprit: bad luck":          errorOf(nestedFail.Submit(c, "bad luck").Result(ctx)),
		"task slow: timeout of 0.001 s exceeded": errorOf(slow.Submit(c).Result(ctx)),
	} {
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

type secretError struct{ text string }

func (e secretError) Error() string { return e.text }

func TestErrors_InvalidRegistration(t *testing.T) {
	for text, register := range map[string]func(){
		`error "test.empty": error "test.empty" is already registered`: func() {
			gdask.RegisterError("test.empty", errors.New("x"))
		},
		"field text of gdask_test.secretError is not exported": func() {
			gdask.RegisterErrorType[secretError]("test.secret")
		},
	} {
		if err := gdask.RegistrationError(register); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %s", err, text)
		}
	}

	if _, ok := errors.AsType[*task.LostDataError](gdask.RegistrationError(func() { gdask.RegisterErrorType[secretError]("test.secret") })); !ok {
		t.Error("the error has another type")
	}

	err := gdask.RegisterNow(func() { gdask.RegisterError("test.late"+time.Now().String(), errors.New("x")) })
	if err == nil || !strings.Contains(err.Error(), "after the program started") {
		t.Errorf("an error that workers do not know: %v", err)
	}
}
