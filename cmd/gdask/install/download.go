package install

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/units"
)

// maxRedirects is the maximum number of redirects to follow.
const maxRedirects = 10

// download saves the contents of a URL to path.
func (g *Getter) download(ctx context.Context, from lockfile.Source, path string) error {
	start, _ := from.URL() // ParseSource has checked it
	if err := g.checkScheme(start, start); err != nil {
		return err
	}

	transport := &http.Transport{
		Proxy:               g.proxy(),
		ForceAttemptHTTP2:   true,
		DisableCompression:  true, // do not decompress archives
		TLSHandshakeTimeout: defaultStallTimeout,
		DisableKeepAlives:   true,
	}

	client := &http.Client{Transport: transport, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects {
			return fmt.Errorf("stopped after %d redirects", maxRedirects)
		}
		next.Header.Del("Referer") // it has the previous URL's query
		g.addLogin(next.URL)
		return g.checkScheme(next.URL, start)
	}}

	idleTimeout := g.stallTimeout
	if idleTimeout <= 0 {
		idleTimeout = defaultStallTimeout
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	idleTimer := time.AfterFunc(idleTimeout, func() {
		cancel(fmt.Errorf("no data received for %s", units.FormatDuration(idleTimeout)))
	})
	defer idleTimer.Stop()

	g.addLogin(start)
	request := &http.Request{Method: http.MethodGet, URL: start, Header: http.Header{}}
	response, err := client.Do(request.WithContext(ctx))
	if err != nil {
		return downloadError(ctx, err)
	}
	defer func() { _ = response.Body.Close() }()

	if err := g.checkResponse(response); err != nil {
		return err
	}

	body := &countingReader{r: response.Body, read: func() { idleTimer.Reset(idleTimeout) }}
	stopReport := g.report("downloading "+from.String(), func() string {
		return formatProgress(body.n.Load(), response.ContentLength)
	})
	defer stopReport()

	if err := g.copyTo(path, body); err != nil {
		return downloadError(ctx, err)
	}

	return nil
}

// checkResponse returns an error if the response cannot be a plugin.
func (g *Getter) checkResponse(r *http.Response) error {
	// r.Status is not used, because it may repeat the URL.
	status := strings.TrimSpace(fmt.Sprintf("%d %s", r.StatusCode, http.StatusText(r.StatusCode)))

	switch {
	case r.StatusCode >= http.StatusBadRequest && r.StatusCode <= http.StatusNotFound:
		// This includes 404, behind which many hosts hide private files.
		return DeniedError{fmt.Errorf("server returned %s; check the URL and credentials", status)}
	case r.StatusCode != http.StatusOK:
		return fmt.Errorf("server returned %s", status)
	case r.ContentLength > g.limit():
		return g.tooLarge()
	}
	return nil
}

// quoted matches a string that was formatted with %q.
var quoted = lazyregexp.New(`"(?:[^"\\]|\\.)*"`)

// downloadError returns the cause of a failed download.
func downloadError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	if failed, ok := errors.AsType[*url.Error](err); ok { // url.Error repeats the URL
		err = failed.Err
	}

	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return err
	}

	// net/http quotes what it cannot parse, such as a Location header, and servers often repeat the query there.
	return errors.New(quoted().ReplaceAllString(err.Error(), secrets.Redacted))
}

// checkScheme rejects URLs whose content could be tampered with in transit. start is the
// URL that the user entered. If it is encrypted, every redirect must be too. Errors
// name only the host of a redirect, since its path may embed the original URL.
func (g *Getter) checkScheme(u, start *url.URL) error {
	switch {
	case u.Scheme == "https" || (g.AllowHTTP && u.Scheme == "http"):
		return nil
	case u.Scheme != "http":
		return fmt.Errorf("redirected to a URL with the unsupported scheme %s", u.Scheme)
	case start.Scheme == "http" && isLoopback(u.Hostname()):
		return nil
	case u == start:
		return errors.New("URL is not encrypted, so the plugin could be modified in transit; use https or pass --allow-http")
	}

	return fmt.Errorf("redirected to http://%s, which is not encrypted, so the plugin could be modified in transit; pass "+
		"--allow-http to allow this", u.Host)
}

// isLoopback reports whether host is a loopback address.
func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}

// proxy returns a function that selects a proxy from the standard environment variables.
func (g *Getter) proxy() func(*http.Request) (*url.URL, error) {
	get := func(name string) string { return cmp.Or(g.getenv(name), g.getenv(strings.ToLower(name))) }
	config := &httpproxy.Config{
		HTTPProxy:  get("HTTP_PROXY"),
		HTTPSProxy: get("HTTPS_PROXY"),
		NoProxy:    get("NO_PROXY"),
	}

	find := config.ProxyFunc()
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

// formatProgress formats download progress. total is -1 if unknown.
func formatProgress(n, total int64) string {
	if total < 0 {
		return units.FormatBytes(n)
	}
	return units.FormatBytes(n) + " of " + units.FormatBytes(total)
}
