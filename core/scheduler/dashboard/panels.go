package dashboard

import (
	"net/http"
	"strings"

	"github.com/gdask/gdask/core/scheduler/message"
)

// panels lists the paths of the pages that show a single view, for Dask's JupyterLab
// extension. Its saved layouts refer to Dask's paths, so all but the last two match Dask.
// ui/src/singlepanels.tsx defines their contents.
var panels = strings.Fields(`
	individual-task-stream individual-progress individual-graph individual-groups individual-group-progress
	individual-workers individual-workers-memory individual-cluster-memory individual-cpu individual-nprocessing
	individual-occupancy individual-memory-by-key individual-compute-time-per-key
	individual-aggregate-time-per-action individual-exceptions individual-profile individual-profile-server
	individual-bottlenecks individual-memory-over-time`)

// panelTitle returns a title such as "Individual Task Stream".
func panelTitle(path string) string {
	words := strings.Split(path, "-")
	for i, word := range words {
		words[i] = strings.ToUpper(word[:1]) + word[1:]
	}
	return strings.Join(words, " ")
}

// panelIndex returns the contents of /individual-plots.json. The extension appends the
// paths to the dashboard's URL, so they do not include the prefix.
func panelIndex() (index message.OrderedMap) {
	for _, path := range panels {
		index = append(index, message.OrderedMap{{panelTitle(path), "/" + path}}...)
	}
	return index
}

// panelPages returns the handlers of the panels, which are the only pages that other
// origins may frame. A browser requests a frame before it checks frame-ancestors, so the
// response contains no data and the request has no effect. The panel's script does the rest.
func (d *Dashboard) panelPages() map[string]http.Handler {
	ancestors := strings.Join(append([]string{"frame-ancestors 'self'"}, d.options.FrameOrigins...), " ")
	pages := map[string]http.Handler{}
	for _, path := range panels {
		pages[path] = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			html, err := d.render("panel", struct{ Name, Title string }{
				Name:  strings.TrimPrefix(path, "individual-"),
				Title: strings.TrimPrefix(panelTitle(path), "Individual "),
			})
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}

			w.Header().Del("X-Frame-Options") // cannot name origins
			w.Header().Set("Content-Security-Policy", pagePolicy+"; "+ancestors)
			write(w, http.StatusOK, htmlText, html)
		})
	}

	return pages
}
