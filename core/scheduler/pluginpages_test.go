package scheduler

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/hook"
)

func TestPluginPages_ProgramReplacesPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		own := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "mine") })
		s := start(t, func(o *Options) {
			withDashboard(o)
			o.DashboardHandlers = map[string]http.Handler{"/ready": own, "/events/": own, "/health": own}
		})
		for _, path := range []string{"/ready", "/events/x", "/health"} {
			if _, body := get(t, s, path); body != "mine" {
				t.Errorf("%s: %s", path, body)
			}
		}
	})
}

type pagePlugin func() (string, error)

func (pagePlugin) Start(context.Context, hook.Scheduler) error { return nil }
func (p pagePlugin) Page(context.Context) (string, error)      { return p() }

func TestPluginPages_SchedulerPlugins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		for name, test := range map[string]struct {
			page pagePlugin
			want string
		}{
			"costs":  {func() (string, error) { return "<p>7 euros</p>", nil }, "<p>7 euros</p>"},
			"fails":  {func() (string, error) { return "", errors.New("no <prices>") }, "no &lt;prices&gt;"},
			"panics": {func() (string, error) { panic("oh") }, "failed to render its page"},
		} {
			if err := s.loop.AddSchedulerPlugin(t.Context(), name, test.page, nil); err != nil {
				t.Fatal(err)
			}
			if _, body := get(t, s, "/status"); !strings.Contains(body, `href="info/plugin/`+name+`.html"`) {
				t.Errorf("no link to %s in %s", name, body)
			}
			if _, body := get(t, s, info("plugin", name)); !strings.Contains(body, test.want) {
				t.Errorf("%s: %s", name, body)
			}
		}

		if code, _ := get(t, s, info("plugin", "none")); code != http.StatusNotFound {
			t.Errorf("the page of no plugin answers %d", code)
		}
	})
}
