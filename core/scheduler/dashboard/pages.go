package dashboard

import (
	"bytes"
	"context"
	"errors"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/diagnosis"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
)

// maxRows is the maximum number of keys or failures in a list on a page.
const maxRows = 500

// pagePolicy is the Content-Security-Policy of the built-in pages.
const pagePolicy = "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; " +
	"form-action 'self'; base-uri 'self'"

// page names a template in the web directory, along with its title and data.
type page struct {
	template string
	title    string
	data     any
}

// pageRequest holds the parameters parsed from a page's URL.
type pageRequest struct {
	name  string // worker, task or similar; empty for overview pages
	query url.Values
}

type pageFunc func(ctx context.Context, r pageRequest) (page, error)

// notFoundError reports that a worker or task does not exist.
type notFoundError struct{ text string }

func (e *notFoundError) Error() string { return e.text }

// redirectError redirects to another page, given relative to the dashboard root.
type redirectError struct{ page string }

func (e *redirectError) Error() string { return "see " + e.page }

func parseTemplates() (*template.Template, error) {
	link := func(kind string) func(string) string {
		return func(name string) string { return "info/" + kind + "/" + url.PathEscape(name) + ".html" }
	}

	return template.New("pages").Funcs(template.FuncMap{
		"notShown": func(all int, shown []string) int { return all - len(shown) },
		"bytes":    digits.Bytes,
		"count":    func(n int64, noun string) string { return units.Count(int(n), noun) },
		"seconds":  formatSeconds,
		"time":     timeElement,
		"ago":      func(seconds float64) string { return units.FormatDuration(time.Duration(seconds * 1e9)) },
		"unixTime": func(seconds float64) template.HTML { return timeElement(time.Unix(0, int64(seconds*1e9))) },
		"public":   secrets.RedactText, // logs and errors may contain secrets
		"bad":      func(level string) bool { return level == "WARNING" || level == "ERROR" },
		"tasksLink": func(kind, in, worker string) string {
			return diagnosis.TasksPage(state.TaskFilter{Prefix: kind, State: in, Worker: worker})
		},
		"taskLink":   diagnosis.TaskPage,
		"prefixLink": diagnosis.PrefixPage,
		"pluginLink": link("plugin"),
		"workerLink": link("worker"),
		"logsLink":   link("logs"),
		"stacksLink": link("call-stacks"),
		"stackLink":  link("call-stack"),
	}).ParseFS(web, "web/*.html")
}

// htmlPage returns a handler that renders the result of makePage as HTML.
func (d *Dashboard) htmlPage(makePage pageFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
		defer cancel()

		name, isHTML := strings.CutSuffix(r.PathValue("name"), ".html")
		if r.PathValue("name") != "" && !isHTML {
			http.NotFound(w, r)
			return
		}

		code := http.StatusOK
		frame := d.newFrame(ctx, r.URL)
		p, err := makePage(ctx, pageRequest{name: name, query: r.URL.Query()})
		if missing, ok := errors.AsType[*notFoundError](err); ok {
			code = http.StatusNotFound
			p = page{template: "missing", title: "Not found", data: missing.text}
			err = nil
		}

		if other, ok := errors.AsType[*redirectError](err); ok {
			redirect(frame.Root+other.page)(w, r)
			return
		}
		if err != nil {
			writeUnavailable(w, err)
			return
		}

		html, err := d.renderIn(frame, p)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}

		w.Header().Set("Content-Security-Policy", pagePolicy)
		write(w, code, htmlText, html)
	}
}

// frame is the template data for the layout shared by all pages.
type frame struct {
	// Root is the relative path from the page to the dashboard root. Links are relative
	// to it, because a proxy may serve the dashboard under a different path.
	Root        string
	Path, Self  string // page path, without and with the query
	Title       string
	Links       []status.Part
	Body        template.HTML
	TitleHidden bool
	ReadOnly    bool // the viewer has only the read-only token
}

func (d *Dashboard) newFrame(ctx context.Context, address *url.URL) *frame {
	f := &frame{Path: strings.TrimPrefix(address.EscapedPath(), d.options.Prefix+"/"), Links: []status.Part{
		{Text: "Status", Page: "status"},
		{Text: "Task stream", Page: "tasks"},
		{Text: "Graph", Page: graphPath},
		{Text: "Workers", Page: workersPath},
		{Text: "Errors", Page: errorsPath},
		{Text: "Events", Page: eventsPath},
		{Text: "Profile", Page: "profile"},
		{Text: "Programs", Page: programsPath},
		{Text: "Logs", Page: "info/main/logs.html"},
	}}
	f.Root = "./" + strings.Repeat("../", strings.Count(f.Path, "/"))
	f.Self = strings.TrimSuffix(f.Path+"?"+address.RawQuery, "?")

	f.ReadOnly = isReadOnly(ctx)
	if f.ReadOnly {
		f.Links = slices.DeleteFunc(f.Links, func(l status.Part) bool { return !slices.Contains(readOnlyPages, l.Page) })
		return f
	}

	for _, name := range d.pluginsWithPages(ctx) {
		f.Links = append(f.Links, status.Part{Text: name, Page: "info/plugin/" + url.PathEscape(name) + ".html"})
	}

	return f
}

func (d *Dashboard) renderIn(f *frame, p page) ([]byte, error) {
	body, err := d.render(p.template, p.data)
	if err != nil {
		return nil, err
	}

	f.Title = p.title
	f.TitleHidden = f.Path == "status"
	f.Body = template.HTML(body) //nolint:gosec // escaped by the template
	return d.render("frame", f)
}

func (d *Dashboard) render(name string, data any) ([]byte, error) {
	templates, err := d.templates()
	if err != nil {
		return nil, err
	}

	var b bytes.Buffer
	err = templates.ExecuteTemplate(&b, name, data)

	// html/template passes bidirectional controls, which reorder the text around a name.
	// Attributes are left alone, because forms send them back.
	html := textNode().ReplaceAllFunc(b.Bytes(), func(text []byte) []byte {
		return []byte(textutil.Escape(strings.ReplaceAll(string(text), "\r\n", "\n")))
	})
	return html, err
}

var textNode = lazyregexp.New(`>[^<]+`)
