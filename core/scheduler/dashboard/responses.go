package dashboard

import (
	"bytes"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"time"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// web holds the templates and, in assets, the files that `make dashboard` builds from the
// ui directory.
//
//go:embed web
var web embed.FS

// pageTimeout limits how long a request waits for data from the scheduler.
const pageTimeout = 5 * time.Second

// Content types.
const (
	plainText = "text/plain; charset=utf-8"
	htmlText  = "text/html; charset=utf-8"
)

// withSecurityHeaders prevents cross-site framing, loading of external resources, and
// caching. Inline scripts are allowed for pages added by programs; htmlPage disables them
// for the built-in pages.
func withSecurityHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("X-Frame-Options", "SAMEORIGIN")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Content-Security-Policy", "default-src 'self'; style-src 'unsafe-inline'; script-src 'unsafe-inline'")
		h.Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}

func write(w http.ResponseWriter, status int, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_, _ = w.Write(body) //nolint:gosec // already escaped; fails only if the client disconnected
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	body, encoded := v.(json.RawMessage)
	if !encoded {
		var err error
		if body, err = json.Marshal(v); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
	}
	write(w, status, "application/json", []byte(textutil.Escape(string(body)))) // curl prints it to a terminal
}

// writeUnavailable responds with 503 when the scheduler did not provide the data in time.
func writeUnavailable(w http.ResponseWriter, err error) {
	http.Error(w, "scheduler is busy or shutting down: "+err.Error(), http.StatusServiceUnavailable)
}

// jsonFunc is an HTTP handler that serves its result as JSON.
type jsonFunc func(ctx context.Context, r *http.Request) (any, error)

// badRequestError reports an invalid request URL.
type badRequestError struct{ text string }

func (e *badRequestError) Error() string { return e.text }

// ServeHTTP implements http.Handler.
func (f jsonFunc) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()

	v, err := f(ctx, r)
	_, isBadRequest := errors.AsType[*badRequestError](err)
	switch {
	case isBadRequest:
		http.Error(w, err.Error(), http.StatusBadRequest)
	case err != nil:
		writeUnavailable(w, err)
	default:
		writeJSON(w, http.StatusOK, v)
	}
}

// jsonPage serves the result of read, which is called on the loop.
func (d *Dashboard) jsonPage(read func() any) jsonFunc {
	return func(ctx context.Context, _ *http.Request) (v any, err error) {
		err = d.loop.Read(ctx, func() { v = read() })
		return v, err
	}
}

func fixedJSON(v any) jsonFunc {
	return func(context.Context, *http.Request) (any, error) { return v, nil }
}

// serveAsset serves the script, stylesheet or icon. Browsers cache them and revalidate by ETag.
func serveAsset(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	content, err := web.ReadFile("web/assets/" + name)
	if err != nil {
		http.NotFound(w, r)
		return
	}

	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", fmt.Sprintf(`"%x"`, crc32.ChecksumIEEE(content)))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}
