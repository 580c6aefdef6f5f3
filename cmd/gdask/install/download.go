package install

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/gdask/gdask/sdk/helper/units"
)

// maxRedirects is the maximum number of redirects to follow.
const maxRedirects = 10

// download saves the contents of a URL to path.
func (g *Getter) download(ctx context.Context, from, path string) error {
	start, err := url.Parse(from)
	if err != nil {
		return err
	}
	if err := g.checkScheme(start, start); err != nil {
		return err
	}
	transport := &http.Transport{
		Proxy: g.proxy(), ForceAttemptHTTP2: true, DisableCompression: true, // do not decompress archives
		TLSHandshakeTimeout: defaultStalled, DisableKeepAlives: true,
	}
	client := &http.Client{Transport: transport, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects {
			return fmt.Errorf("stopped after %d redirects", maxRedirects)
		}
		return g.checkScheme(next.URL, start)
	}}
	stalled := g.stalled
	if stalled <= 0 {
		stalled = defaultStalled
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(stalled, func() { cancel(fmt.Errorf("no data received for %s", units.FormatDuration(stalled))) })
	defer watch.Stop()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return downloadError(ctx, err)
	}
	defer func() { _ = response.Body.Close() }()
	if err := g.checkResponse(response); err != nil {
		return err
	}
	body := &countingReader{r: response.Body, read: func() { watch.Reset(stalled) }}
	defer g.report("downloading "+start.Redacted(), func() string { return amount(body.n.Load(), response.ContentLength) })()
	if err := g.copyTo(path, body); err != nil {
		return downloadError(ctx, err)
	}
	return nil
}

// checkResponse returns an error if the response cannot be a plugin.
func (g *Getter) checkResponse(r *http.Response) error {
	switch {
	case r.StatusCode != http.StatusOK:
		return fmt.Errorf("server returned %s", r.Status)
	case strings.HasPrefix(r.Header.Get("Content-Type"), "text/html"):
		return errors.New("server returned an HTML page; use the URL of the file itself")
	case r.ContentLength > g.limit():
		return g.tooLarge()
	}
	return nil
}

// downloadError returns the cause of a failed download.
func downloadError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if failed, ok := errors.AsType[*url.Error](err); ok { // url.Error repeats the URL
		return failed.Err
	}
	return err
}

// checkScheme rejects URLs whose content could be tampered with in transit. start is the
// URL that the user entered. If it is encrypted, every redirect must be too.
func (g *Getter) checkScheme(u, start *url.URL) error {
	switch {
	case u.Scheme == "https" || g.AllowHTTP && u.Scheme == "http":
		return nil
	case u.Scheme != "http":
		return fmt.Errorf("redirected to %s: unsupported URL scheme", u.Redacted())
	case start.Scheme == "http" && isLoopback(u.Hostname()):
		return nil
	case u == start:
		return errors.New("URL is not encrypted, so the plugin could be modified in transit; use https or pass --allow-http")
	}
	return fmt.Errorf("redirected to %s, which is not encrypted, so the plugin could be modified in transit; pass "+
		"--allow-http to allow this", u.Redacted())
}

// isLoopback reports whether host is a loopback address.
func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// proxy returns a function that selects a proxy from the standard environment variables.
func (g *Getter) proxy() func(*http.Request) (*url.URL, error) {
	get := func(name string) string {
		for _, variable := range []string{name, strings.ToLower(name)} {
			for _, e := range slices.Backward(g.Environ) {
				if value, ok := strings.CutPrefix(e, variable+"="); ok && value != "" {
					return value
				}
			}
		}
		return ""
	}
	find := (&httpproxy.Config{HTTPProxy: get("HTTP_PROXY"), HTTPSProxy: get("HTTPS_PROXY"), NoProxy: get("NO_PROXY")}).ProxyFunc()
	return func(r *http.Request) (*url.URL, error) { return find(r.URL) }
}

// countingReader counts the bytes read and calls read after each Read.
type countingReader struct {
	r    io.Reader
	n    atomic.Int64
	read func()
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n.Add(int64(n))
	c.read()
	return n, err
}

// amount formats download progress. total is -1 if unknown.
func amount(n, total int64) string {
	if total < 0 {
		return units.FormatBytes(n)
	}
	return units.FormatBytes(n) + " of " + units.FormatBytes(total)
}
