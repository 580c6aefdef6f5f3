package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/diagnosis"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// maxResults is the maximum number of search results per category.
const maxResults = 50

// searchResults holds the results of one category, such as workers.
type searchResults struct {
	Title string
	Links []status.Part
	More  int
}

type search struct {
	text       string // lowercased query
	categories []*searchResults
	seen       map[string]bool
	exact      []string // pages of exact matches
}

// offer adds a result if any of its names contains the query.
func (s *search) offer(category *searchResults, link status.Part, names ...string) {
	if !slices.ContainsFunc(names, s.matches) || s.seen[link.Page+link.Text] {
		return
	}

	isExact := slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, s.text) })
	if isExact && !slices.Contains(s.exact, link.Page) {
		s.exact = append(s.exact, link.Page)
	} else if len(category.Links) >= maxResults {
		category.More++
		return
	}

	s.seen[link.Page+link.Text] = true
	category.Links = append(category.Links, link)
}

func (s *search) matches(name string) bool { return strings.Contains(strings.ToLower(name), s.text) }

// searchPage searches tasks, task prefixes, workers and programs. A unique exact match
// redirects to its page.
func (d *Dashboard) searchPage(ctx context.Context, r pageRequest) (page, error) {
	text := strings.TrimSpace(r.query.Get("q"))
	if text == "" {
		return page{template: "search", title: "Search"}, nil
	}

	prefixes := &searchResults{Title: "Task prefixes"}
	workers := &searchResults{Title: "Workers"}
	programs := &searchResults{Title: "Programs"}
	tasks := &searchResults{Title: "Tasks"}
	s := &search{
		text:       strings.ToLower(text),
		categories: []*searchResults{prefixes, workers, programs, tasks},
		seen:       map[string]bool{},
	}

	var keys []wire.Key
	err := d.loop.Read(ctx, func() {
		d.searchNames(s, prefixes, workers, programs)
		keys = rememberedKeys(d.loop.Machine())
	})
	if err != nil {
		return page{}, err
	}

	for _, k := range keys { // off the loop, since there may be a million
		if name := k.String(); s.matches(name) {
			s.offer(tasks, status.Part{Text: k.Short(), Page: diagnosis.TaskPage(k.Short())}, name)
		}
	}

	slices.SortFunc(tasks.Links, func(a, b status.Part) int { return cmp.Compare(a.Text, b.Text) })
	uploaded, err := d.requests.Programs(ctx)
	for i := range uploaded {
		s.offer(programs, status.Part{Text: uploaded[i].Name, Page: programsPath}, uploaded[i].Name, uploaded[i].ID)
	}

	if len(s.exact) == 1 {
		return page{}, &redirectError{s.exact[0]}
	}

	title := fmt.Sprintf("Search results for “%s”", text)
	results := slices.DeleteFunc(s.categories, func(r *searchResults) bool { return len(r.Links) == 0 })
	return page{template: "search", title: title, data: results}, err
}

func (d *Dashboard) searchNames(s *search, prefixes, workers, programs *searchResults) {
	m := d.loop.Machine()
	for _, p := range m.Prefixes() {
		s.offer(prefixes, status.Part{Text: p.Name, Page: diagnosis.PrefixPage(p.Name)}, p.Name)
	}

	present := map[string]bool{}
	for _, w := range workersByName(d.loop) {
		present[w.Name] = true
		if s.matches(w.Name) || s.matches(w.Address) {
			s.offer(workers, status.WorkerPart(w.Name, w.Address), w.Name, w.Address)
		}
	}

	for _, e := range m.History().Events(time.Time{}) {
		if e.Worker != "" && !present[e.Worker] {
			s.offer(workers, status.WorkerPart(e.Worker+" (disconnected)", e.Address), e.Worker, e.Address)
		}
	}

	for _, c := range d.clients() {
		s.offer(programs, status.Part{Text: cmp.Or(c.Program, c.ID), Page: programsPath}, c.ID, c.Program)
	}
}

// rememberedKeys returns the keys of all tasks that have a page. The result may contain
// duplicates.
func rememberedKeys(m *state.Machine) []wire.Key {
	keys := m.UnsortedKeys()
	runs, _ := m.History().Stream(0, history.StreamLength)
	for i := range runs {
		if _, known := m.State(runs[i].Key); !known && runs[i].Key != "" {
			keys = append(keys, runs[i].Key)
		}
	}

	for _, f := range m.Failures() {
		if !f.Known {
			keys = append(keys, f.Key)
		}
	}
	return keys
}
