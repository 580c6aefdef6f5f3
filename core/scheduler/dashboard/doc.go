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
package dashboard
