// Package dashboard serves the scheduler's web UI, JSON endpoints and Prometheus metrics.
// It also generates the performance report.
//
// Live pages are rendered by the script in the ui directory from one snapshot per second.
// Detail pages for a task, worker or task prefix are rendered from the templates in the
// web directory.
//
// # Data flow
//
//  1. The state machine passes each finished run to package history, which adds it to
//     per-minute totals and spreads it over the seconds it took. Each tick records how
//     many threads were idle, and why. Running tasks are known from heartbeats.
//  2. Package diagnosis turns the history into findings with links.
//  3. snapshot.go collects everything that the pages show in one value, and livepages.go
//     pushes it as JSON to each open page.
//  4. The panels in ui/src/views.tsx draw it with Preact and uPlot. A performance report
//     is the same script with one embedded snapshot. ui/src/singlepanels.tsx shows one
//     panel per page for JupyterLab.
//
// # Adding a panel or page
//
// For a panel, add its data to the snapshot and a module to ui/src. "make dashboard"
// generates the TypeScript types for the JSON and builds the assets, which are committed
// so that building gdask requires only Go. "make screenshots" updates the images in the
// manual. For a detail page, add a template to the web directory and a route to
// routes.go.
//
// # What the panels show
//
// The thread activity chart covers the last 15 minutes of activity, and its legend shows shares of all
// thread time, including idle time.
//
// Progress counts the current work: all tasks since the cluster was last idle, each once. The time left
// is one estimate for all of it. It is marked as a guess while most of it is for prefixes that have not
// run yet, and omitted while too little is known. Prefixes that have never run are assumed to be like
// the others.
//
// Memory bars show process memory up to a mark for the limit, and spilled results beyond the mark. They
// turn orange at 70% of the limit and red at 80%. Memory over time adds up all workers and keeps the
// highest value of each interval. It covers the last 15 minutes of activity, or the whole job if that
// is longer, and starts again when the scheduler restarts. The values come from heartbeats, so a spike
// between two of them is missed. The limit is drawn once the peak reaches a quarter of it.
//
// The graph has one box per task group: one step of a Dask collection, or all submitted calls of one
// function. A group disappears when its tasks are forgotten. Shuffle barriers are left out. Functions
// that feed each other form a cycle, which is closed by a dashed arrow. At most 100 groups and 400
// arrows are drawn, starting from the running groups; a box with omitted arrows says "inputs not
// shown".
//
// Each task prefix keeps its color until the scheduler exits. There are 16 colors, of which the first
// eight are colorblind-safe. A new prefix takes a color that has been unused for a minute, or else
// shares one.
//
// Times are in the local time zone, and a panel stops updating while text in it is selected. The
// charts, also those in reports, and /tasks require JavaScript. Dask's URLs, such as /groups, redirect
// to the equivalent page.
//
// # Large clusters
//
// With more than 200 workers, each update is at most 100 kB. The task stream shows a sample of workers
// with about 48 threads in all, and JupyterLab panels show pages of 20 workers. To fetch only some
// workers, use /json/workers.json?filter=paused&sort=memory_bytes&offset=0&limit=50, and add
// reverse=true for the lowest first.
//
// # Other limits
//
// Python profiles cover the 12 largest task prefixes. Behind a proxy without WebSockets, pages poll
// once per second.
//
// JupyterLab panels have Dask's names, so that saved layouts keep working; /individual-plots.json lists
// them. Panels have no links, and other origins cannot frame any other page or read any data, so the
// extension's browserDashboardCheck setting works only through a proxy.
//
// To recognize service and pod names, gdask reads the pod's namespace and cluster domain from
// /etc/resolv.conf. It needs them only if they look like public domains, as the namespaces dev and prod
// do.
package dashboard
