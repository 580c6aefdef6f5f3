package gdask_test

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

var talk = gdask.Func[int]("talk", func(ctx context.Context, topic string) (int, error) {
	if err := gdask.LogEvent(ctx, map[string]any{"from": "a task"}, topic, topic+" too"); err != nil {
		return 0, err
	}
	if err := gdask.Print(ctx, "hello", 42); err != nil {
		return 0, err
	}
	return 0, gdask.Warn(ctx, "careful")
})

var logs = gdask.Func[int]("logs", func(ctx context.Context, text string) int {
	gdask.Logger(ctx).Warn(text, "answer", 42)
	return 0
})

func TestSharedState(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			c := newClient(t, ctx, o)
			t.Run("datasets", func(t *testing.T) { testDatasets(t, ctx, c) })
			t.Run("metadata", func(t *testing.T) { testMetadata(t, ctx, c) })
			t.Run("topics", func(t *testing.T) { testTopics(t, ctx, c) })
			t.Run("logging", func(t *testing.T) { testForwardLogging(t, ctx, c) })
			t.Run("print", func(t *testing.T) { testPrint(t, ctx, c) })
		})
	}
}

func testDatasets(t *testing.T, ctx context.Context, c *gdask.Client) {
	publisher, err := gdask.NewClient(ctx, c.SchedulerAddress(), gdask.ClientOptions{NotDefault: true})
	must(t, err)
	fs := add.Map(publisher, []int{1, 2, 3}, []int{10, 20, 30})

	must(t, gdask.Publish(ctx, publisher, "sums", fs))
	if err := gdask.Publish(ctx, publisher, "sums", fs[:1]); !errors.Is(err, gdask.ErrExists) ||
		errors.Is(err, gdask.ErrNotFound) {
		t.Errorf("published twice: %v", err)
	}

	must(t, gdask.Publish(ctx, publisher, "other", fs[:1]))
	must(t, gdask.Publish(ctx, publisher, "other", fs[2:], gdask.Override))

	must(t, publisher.Close())
	if names, err := c.Datasets(ctx); err != nil || !slices.Equal(names, []string{"other", "sums"}) {
		t.Errorf("datasets %v, %v", names, err)
	}

	for name, want := range map[string][]int{"sums": {11, 22, 33}, "other": {33}} {
		got, err := gdask.Dataset[int](ctx, c, name)
		must(t, err)
		if vs, err := gdask.Gather(ctx, got); err != nil || !slices.Equal(vs, want) {
			t.Errorf("%s: %v, %v", name, vs, err)
		}
		must(t, c.Unpublish(ctx, name))
	}

	if _, err := gdask.Dataset[int](ctx, c, "sums"); !errors.Is(err, gdask.ErrNotFound) {
		t.Errorf("error %v", err)
	}
	must(t, c.Unpublish(ctx, "sums"))
}

func testMetadata(t *testing.T, ctx context.Context, c *gdask.Client) {
	must(t, c.SetMetadata(ctx, 1, "a", "b"))
	must(t, c.SetMetadata(ctx, map[string]any{"d": []any{"x", 2}}, "a", "c"))
	if n, err := gdask.Metadata[int](ctx, c, "a", "b"); n != 1 || err != nil {
		t.Errorf("got %d, %v", n, err)
	}

	want := map[string]any{"b": 1, "c": map[string]any{"d": []any{"x", 2}}}
	if v, err := gdask.Metadata[any](ctx, c, "a"); err != nil || !reflect.DeepEqual(v, want) {
		t.Errorf("got %v, %v", v, err)
	}
	if _, err := gdask.Metadata[int](ctx, c, "a", "none"); !errors.Is(err, gdask.ErrNotFound) {
		t.Errorf("error %v", err)
	}
	if err := c.SetMetadata(ctx, 1); err == nil {
		t.Error("no path is no error")
	}
}

func testTopics(t *testing.T, ctx context.Context, c *gdask.Client) {
	s, err := c.Subscribe("topic")
	must(t, err)
	defer s.Close()

	must(t, c.LogEvent("hello", "topic", "unheard"))
	e, err := s.Next(ctx)

	must(t, err)
	if m, err := gdask.TopicMsg[string](e); m != "hello" || err != nil || time.Since(e.Time).Abs() > time.Hour {
		t.Errorf("event %q at %v, %v", m, e.Time, err)
	}

	if _, err := talk.With(gdask.Options{Impure: true}).Submit(c, "topic").Result(ctx); err != nil {
		t.Fatal(err)
	}

	for e, err := range s.All(ctx) {
		must(t, err)
		if m, err := gdask.TopicMsg[any](e); err != nil || !reflect.DeepEqual(m, map[string]any{"from": "a task"}) {
			t.Errorf("event %v, %v", m, err)
		}
		break
	}

	if es, err := c.TopicEvents(ctx, "topic"); err != nil || len(es) != 2 {
		t.Errorf("%d events, %v", len(es), err)
	}
	if es, err := c.TopicEvents(ctx, "topic too"); err != nil || len(es) != 1 {
		t.Errorf("%d events, %v", len(es), err)
	}

	s.Close()
	if _, err := s.Next(ctx); err == nil {
		t.Error("a closed subscription returns events")
	}
	if err := gdask.LogEvent(ctx, 1, "topic"); err == nil {
		t.Error("LogEvent works outside of tasks")
	}
}

func testPrint(t *testing.T, ctx context.Context, c *gdask.Client) {
	out, errs := newLineBuffer(), newLineBuffer()
	other, err := gdask.NewClient(ctx, c.SchedulerAddress(), gdask.ClientOptions{NotDefault: true, Stdout: out, Stderr: errs})
	must(t, err)
	must(t, other.LogEvent("typed by hand", "print")) // seeing this proves the client has subscribed
	out.wait(t, ctx, "typed by hand\n")

	if _, err := talk.With(gdask.Options{Impure: true}).Submit(c, "").Result(ctx); err != nil {
		t.Fatal(err)
	}

	out.wait(t, ctx, "hello 42\n")
	errs.wait(t, ctx, "careful\n")
	must(t, other.LogEvent(map[string]any{"args": []string{"a", "b"}, "sep": "-", "end": "!", "file": 2}, "print"))
	errs.wait(t, ctx, "a-b!")

	pickle := "\x80\x04\x95\x0b\x00\x00\x00\x00\x00\x00\x00\x8c\x07pickled\x94."
	must(t, other.LogEvent(map[string]any{"message": []byte(pickle), "category": []byte("N.")}, "warn"))
	errs.wait(t, ctx, "warning: pickled\n")
	must(t, other.Close())
}

func testForwardLogging(t *testing.T, ctx context.Context, c *gdask.Client) {
	out := newLineBuffer()
	stop, err := c.Admin().ForwardLogging(ctx, hclog.New(&hclog.LoggerOptions{Output: out, Level: hclog.Warn}))
	must(t, err)
	_, err = logs.Submit(c, "seen here").Result(ctx)
	must(t, err)
	out.wait(t, ctx, "[WARN]  seen here answer=42: logger=")
	must(t, c.Cluster().(*cluster.LocalCluster).Scale(3)) // late joiners must forward their logs too
	must(t, c.WaitForWorkers(ctx, 3))
	info, err := c.Admin().SchedulerInfo(ctx)
	must(t, err)

	for address := range info["workers"].(map[string]any) {
		_, err = logs.With(gdask.Options{Workers: []string{address}}).Submit(c, "on "+address).Result(ctx)
		must(t, err)
		out.wait(t, ctx, "on "+address+" answer=42: logger=")
	}

	must(t, stop(ctx))
	_, err = logs.Submit(c, "not seen").Result(ctx)
	must(t, err)
	gdask.Logger(ctx).Error("outside of tasks this is discarded")
	published, err := c.TopicEvents(ctx, "forwarded-log-record-forward-logging-<root>")
	must(t, err)

	for _, e := range published {
		record, err := gdask.TopicMsg[map[string]any](e)
		must(t, err)
		if text, _ := record["msg"].(string); strings.Contains(text, "not seen") {
			t.Errorf("still published: %v", record)
		}
	}

	if len(published) < 4 {
		t.Errorf("only %d lines were published", len(published))
	}
}
