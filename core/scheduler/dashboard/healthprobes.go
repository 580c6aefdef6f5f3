package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/gdask/gdask/sdk/helper/units"
)

// serveHealth is the liveness probe. It succeeds as long as the process is responsive.
func serveHealth(w http.ResponseWriter, _ *http.Request) {
	write(w, http.StatusOK, plainText, []byte("ok"))
}

// serveReady is the readiness probe. It succeeds if the scheduler is responsive and at
// least one worker is accepting tasks. The workers query parameter overrides the required
// number.
func (d *Dashboard) serveReady(w http.ResponseWriter, r *http.Request) {
	wanted := 1
	if text := r.URL.Query().Get("workers"); text != "" {
		var err error
		wanted, err = strconv.Atoi(text)
		if err != nil || wanted < 0 {
			msg := fmt.Sprintf("invalid workers parameter %q: must be a non-negative integer", text)
			http.Error(w, msg, http.StatusBadRequest)
			return
		}
	}

	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()

	running := 0
	err := d.loop.Read(ctx, func() {
		for worker := range d.loop.Session().Workers() {
			if worker.Status == "running" {
				running++
			}
		}
	})

	switch {
	case err != nil:
		writeUnavailable(w, err)
	case running < wanted:
		msg := fmt.Sprintf("not ready: %s running, %d required", units.Count(running, "worker"), wanted)
		http.Error(w, msg, http.StatusServiceUnavailable)
	default:
		write(w, http.StatusOK, plainText, []byte("ok"))
	}
}
