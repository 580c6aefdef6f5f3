package tracing

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/trace/v1"
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

const (
	maxResponseSize = 4 << 20 // after decompression
	maxMessage      = 500     // bytes of an error or a collector's message to log
	maxRedirects    = 5

	// maxRetryAfter keeps one wrong header from disabling tracing permanently.
	maxRetryAfter = time.Hour

	// connectTimeout limits connection attempts, which can outlive their request.
	connectTimeout = 30 * time.Second

	// minSecret is the length below which a header value is too likely to occur by chance
	// to be redacted from a message.
	minSecret = 4

	protobufType = "application/x-protobuf"
)

// client makes single OTLP/HTTP requests and interprets the responses.
type client struct {
	http    http.Client
	url     string
	headers http.Header
	timeout time.Duration
	secrets *strings.Replacer // redacts the credentials, which a server may quote in its response
}

// outcome is the result of one request.
type outcome struct {
	accepted   bool          // the collector took the request, though maybe not all its spans
	rejected   int64         // number of spans rejected from an accepted request
	retry      bool          // the failure is transient
	retryAfter time.Duration // delay that the collector asked for
	message    string        // the error, or the collector's warning
}

func newClient(o *Options, version string) *client {
	headers := o.headers.Clone()
	u := *o.url
	password, _ := u.User.Password()
	if u.User != nil && headers.Get("Authorization") == "" {
		credentials := u.User.Username() + ":" + password
		headers.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(credentials)))
	}

	redactor := newRedactor(&u, headers)
	u.User = nil
	headers.Set("User-Agent", cmp.Or(headers.Get("User-Agent"), "gdask-OTLP-Exporter-Go/"+url.PathEscape(version)))
	headers.Set("Content-Type", protobufType)

	if o.gzip {
		headers.Set("Content-Encoding", "gzip")
	}

	transport := &http.Transport{
		Proxy:                  http.ProxyFromEnvironment,
		DialContext:            (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:        o.tls,
		TLSHandshakeTimeout:    connectTimeout,
		MaxResponseHeaderBytes: 1 << 20,
		// Without pings, a dead HTTP/2 connection would be reused for every retry.
		ForceAttemptHTTP2: true,
		HTTP2:             &http.HTTP2Config{SendPingTimeout: connectTimeout},
	}

	return &client{
		http:    http.Client{Transport: transport, CheckRedirect: checkRedirect},
		url:     u.String(),
		headers: headers,
		timeout: o.requestTimeout,
		secrets: redactor,
	}
}

func newRedactor(u *url.URL, headers http.Header) *strings.Replacer {
	password, _ := u.User.Password()
	hidden := []string{u.User.Username(), password, u.RawQuery}
	for _, values := range u.Query() {
		hidden = append(hidden, values...)
	}

	for name := range headers {
		value := headers.Get(name)
		_, token, _ := strings.Cut(value, " ") // Bearer TOKEN
		hidden = append(hidden, value, token)
	}

	// Replace the longest secrets first, since one may be a prefix of another.
	slices.SortFunc(hidden, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, s := range hidden {
		if len(s) >= minSecret {
			pairs = append(pairs, s, secrets.Redacted, url.QueryEscape(s), secrets.Redacted)
		}
	}
	return strings.NewReplacer(pairs...)
}

// checkRedirect follows a redirect only if the request stays a POST and its headers stay
// with the same server.
func checkRedirect(r *http.Request, via []*http.Request) error {
	from, to := via[len(via)-1].URL, r.URL
	sameOrigin := to.Scheme == from.Scheme && to.Host == from.Host
	upgrade := from.Scheme == "http" && to.Scheme == "https" && to.Hostname() == from.Hostname()
	if r.Method != http.MethodPost || (!sameOrigin && !upgrade) || len(via) > maxRedirects {
		return http.ErrUseLastResponse
	}
	return nil
}

// post sends one request. The outcome's message is safe to log.
func (c *client) post(ctx context.Context, body []byte) outcome {
	ctx, cancel := context.WithTimeoutCause(ctx, c.timeout,
		fmt.Errorf("no response within %s (OTEL_EXPORTER_OTLP_TIMEOUT)", c.timeout))
	defer cancel()

	out := c.exchange(ctx, body)
	out.message = printable(c.secrets.Replace(out.message))
	return out
}

func (c *client) exchange(ctx context.Context, body []byte) outcome {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, bytes.NewReader(body))
	if err != nil {
		return outcome{message: err.Error()}
	}

	request.Header = c.headers.Clone()
	request.Host = c.headers.Get("Host")

	response, err := c.http.Do(request)
	if err != nil {
		if urlErr, ok := errors.AsType[*url.Error](err); ok {
			err = urlErr.Err // drop the URL with its query
		}
		return outcome{retry: !isTLSRefusal(err), message: cmp.Or(context.Cause(ctx), err).Error()}
	}
	defer func() { _ = response.Body.Close() }()
	return readResponse(response)
}

// isTLSRefusal reports whether err is a TLS failure that a retry would only repeat.
func isTLSRefusal(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, notTLS := errors.AsType[tls.RecordHeaderError](err)
	op, ok := errors.AsType[*net.OpError](err)
	alert := ok && op.Op == "remote error" // crypto/tls has no exported type for a received alert
	return untrusted || notTLS || alert || errors.Is(err, http.ErrSchemeMismatch)
}

func readResponse(r *http.Response) outcome {
	summary := strings.TrimSpace(fmt.Sprintf("collector returned %d %s", r.StatusCode, http.StatusText(r.StatusCode)))
	body, err := io.ReadAll(io.LimitReader(r.Body, maxResponseSize+1))
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	switch class := r.StatusCode / 100; {
	case len(body) > maxResponseSize:
		return outcome{message: fmt.Sprintf("%s with a body larger than %d MiB", summary, maxResponseSize>>20)}
	case class == 3:
		return outcome{message: fmt.Sprintf("%s, a redirect to %q; check the endpoint and its credentials",
			summary, RedactEndpoint(r.Header.Get("Location")))}
	case class == 2 && err != nil: // a retry could duplicate the spans
		return outcome{message: fmt.Sprintf("%s with an incomplete body: %v", summary, err)}
	case class == 2:
		var response collectorpb.ExportTraceServiceResponse
		if !decode(mediaType, body, &response) {
			return outcome{message: fmt.Sprintf("%s with %q content instead of an OTLP response; "+
				"check the endpoint and its credentials", summary, mediaType)}
		}
		partial := response.GetPartialSuccess()
		return outcome{accepted: true, rejected: max(partial.GetRejectedSpans(), 0), message: partial.GetErrorMessage()}
	}

	var status statuspb.Status
	if decode(mediaType, body, &status) && status.GetMessage() != "" {
		summary += ": " + status.GetMessage()
	} else if (mediaType == "text/plain" || mediaType == "application/json") && len(body) > 0 { // from a proxy
		summary += ": " + string(body)
	}

	switch r.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return outcome{retry: true, retryAfter: retryAfter(r.Header, time.Now()), message: summary}
	}

	return outcome{message: summary}
}

// decode reports whether body is a valid message. Some services respond in JSON or omit
// the content type, contrary to the specification.
func decode(mediaType string, body []byte, into proto.Message) bool {
	switch {
	case strings.Contains(mediaType, "html"):
		return false
	case mediaType == "application/json" && len(body) > 0:
		return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(body, into) == nil
	}
	return proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(body, into) == nil
}

// retryAfter returns the delay in a Retry-After header, or 0 if it is missing or invalid.
func retryAfter(h http.Header, now time.Time) time.Duration {
	value := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}

	date, err := http.ParseTime(value)
	if err != nil {
		return 0
	}

	if sent, err := http.ParseTime(h.Get("Date")); err == nil {
		now = sent // the server's clock may differ from ours
	}
	return min(max(date.Sub(now), 0), maxRetryAfter)
}

// printable returns external text as one short line without secrets or control characters.
func printable(s string) string {
	return textutil.EscapeLine(secrets.RedactText(strings.TrimSpace(truncate(s, maxMessage))))
}

// truncate returns s as valid UTF-8 of at most limit bytes.
func truncate(s string, limit int) string {
	s = strings.ToValidUTF8(s[:min(len(s), limit+utf8.UTFMax)], "\uFFFD")
	if len(s) > limit {
		return strings.ToValidUTF8(s[:limit-len("…")], "") + "…"
	}
	return s
}
