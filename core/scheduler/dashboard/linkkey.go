package dashboard

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/helper/secrets"
)

// Where the system cannot identify local users, the owner's link has a key as a path
// segment: /key-SECRET/status. Pages use relative URLs, so they keep it, also in frames
// and behind proxies. A cookie would be sent to other users' servers on the same host.
//
// The key is random, so that a link saved in a notebook expires with the scheduler, and it
// does not replace the token for requests that modify the cluster.
const keyMarker = "/key-"

// newLinkKey returns the key's path segment, or "" if the owner needs none.
func newLinkKey(o Options) string {
	if peeruid.IdentifiesTCP() || o.OtherUsers || o.Access.AdmitsAll() {
		return ""
	}
	secret := rand.Text()
	secrets.Hide(secret) // readers see logs and errors
	return keyMarker + secret
}

type linkKeyContext struct{}

// hasLinkKey reports whether ctx belongs to a request whose path had the key.
func hasLinkKey(ctx context.Context) bool { return ctx.Value(linkKeyContext{}) != nil }

// withLinkKey removes the key from a request's path, and marks the request if the key is
// valid. An outdated link therefore behaves like one without a key.
func (d *Dashboard) withLinkKey(pages http.Handler) http.Handler {
	if d.linkKey == "" {
		return pages
	}

	prefix := d.options.Prefix
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest, hasKey := strings.CutPrefix(r.URL.Path, prefix+keyMarker)
		secret, path, hasPath := strings.Cut(rest, "/")
		if !hasKey || !hasPath || len(keyMarker+secret) != len(d.linkKey) {
			pages.ServeHTTP(w, r)
			return
		}

		ctx := r.Context()
		if subtle.ConstantTimeCompare([]byte(keyMarker+secret), []byte(d.linkKey)) == 1 {
			ctx = context.WithValue(ctx, linkKeyContext{}, true)
		}

		r = r.Clone(ctx)
		r.URL.Path = prefix + "/" + path
		r.URL.RawPath = strings.Replace(r.URL.RawPath, keyMarker+secret, "", 1)
		pages.ServeHTTP(w, r)
	})
}

// OwnerLink is like [Dashboard.Link], but opens without the token on every system. It
// must not be shown to holders of the read-only token. A custom link that does not end in
// /status is returned unchanged.
func (d *Dashboard) OwnerLink(host string) string {
	link := d.Link(host)
	if root, ok := strings.CutSuffix(link, "/status"); ok {
		return root + d.linkKey + "/status"
	}
	return link
}

// WithoutLinkKey returns a result of [Dashboard.OwnerLink] without its key, for logs.
func WithoutLinkKey(link string) string { return keyedPage().ReplaceAllString(link, "/status") }

var keyedPage = lazyregexp.New(keyMarker + `[A-Z2-7]{26,}/status$`) // the form of rand.Text
