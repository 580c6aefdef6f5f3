package lockfile

import (
	"encoding/json"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/secrets"
)

// Source is a path, a URL, or a Go package and version. A URL can hold credentials, so
// fmt, loggers and encoding/json get a redacted form. Convert a Source to a string only
// to fetch it.
type Source string

// Values of [Binary.Omitted].
const (
	OmittedLogin = "login" // only a user name and password, which a .netrc file can supply
	OmittedQuery = "query" // query parameters, and possibly a login
)

// publicParameter matches the query parameters with which code hosts and object stores
// select a file. Any other parameter may be a credential, and so may its name.
var publicParameter = lazyregexp.New(`^(?i:(raw|inline|download|dl|go-get)(=(true|false|0|1)?)?|alt=media|generation=\d+|` +
	`(ref|ref_type|at|job|version|versionid|os|arch)=([\w./+-]|%2[0bf]|%3a){1,64})$`)

// hostAfterAtSign matches an @ followed by a host name and a path.
var hostAfterAtSign = lazyregexp.New(`(?i)@((localhost|[\w.-]+\.[a-z]{2,}|\d+(\.\d+){3}|\[[\w:]+\])(:\d+)?|[\w.-]+:\d+)/`)

// nestedLogin matches a URL with a login inside another URL's path, where it cannot be left out.
var nestedLogin = lazyregexp.New(`://[^/]*@`)

// urlParts splits a URL into scheme, login, host, path, query and fragment.
var urlParts = lazyregexp.New(`(?s)^([a-zA-Z][a-zA-Z0-9+.-]*://)([^/?#]*@)?([^/?#]*)([^?#]*)(?:\?([^#]*))?(?:#(.*))?$`)

// URL parses the source as a URL with a host. It returns no error, because the errors of
// [url.Parse] quote their input.
func (s Source) URL() (u *url.URL, ok bool) {
	u, err := url.Parse(string(s))
	part := urlParts().FindStringSubmatch(string(s))
	if err != nil || u.Hostname() == "" || part == nil || nestedLogin().MatchString(u.Path) {
		return nil, false
	}

	// An unescaped /, ? or # in a login ends the host early:
	// https://me:12/34@example.org/x is a valid URL for the host "me".
	host := u.Hostname()
	isHost := host == "localhost" || net.ParseIP(host) != nil ||
		(strings.Contains(host, ".") && host == u.Host && u.User == nil)
	afterLogin := string(s)[len(part[1])+len(part[2]):]
	if !isHost && hostAfterAtSign().MatchString(afterLogin) {
		return nil, false
	}
	return u, true
}

// unambiguous escapes each @ in a locked URL that [Source.URL] would take for the end of a
// login. Earlier releases locked such URLs after a successful download, so their host is right.
func (s Source) unambiguous() Source {
	if _, ok := s.URL(); ok {
		return s
	}

	part := urlParts().FindStringSubmatch(string(s))
	escaped := Source(strings.ReplaceAll(string(s), "@", "%40"))
	if _, ok := escaped.URL(); ok && part != nil && part[2] == "" {
		return escaped
	}
	return s
}

// Public returns the source without anything that may be a credential, and what a
// download may lack as a result: [OmittedLogin], [OmittedQuery] or "".
func (s Source) Public() (public Source, omitted string) {
	if _, ok := s.URL(); !ok {
		return Source(s.String()), ""
	}
	text, omitted := s.replaceCredentials("")
	return Source(text), omitted
}

// replaceCredentials replaces the login, private query parameters and fragment of a
// valid URL with mark, or removes them if mark is empty.
func (s Source) replaceCredentials(mark string) (text, omitted string) {
	part := urlParts().FindStringSubmatch(string(s))
	scheme := part[1]
	login := part[2]
	location := part[3] + part[4]
	query := part[5]
	fragment := part[6]

	if login != "" {
		login = strings.TrimPrefix(mark+"@", "@")
		omitted = OmittedLogin
	}

	var kept []string
	for parameter := range strings.SplitSeq(query, "&") {
		if publicParameter().MatchString(parameter) {
			kept = append(kept, parameter)
		} else if parameter != "" {
			omitted = OmittedQuery
		}
	}

	if omitted == OmittedQuery && mark != "" {
		kept = append(kept, mark)
	}

	text = scheme + login + location
	if len(kept) > 0 {
		text += "?" + strings.Join(kept, "&")
	}
	if fragment != "" && mark != "" {
		text += "#" + mark
	}
	return text, omitted
}

// pathOrPackage matches the sources that cannot be a mistyped URL.
var pathOrPackage = lazyregexp.New(`^(\.{0,2}[/\\][^/]|~|[a-zA-Z]:\\|[\w~-]+(\.[\w~-]+)+(/[\w.~+-]+)+@[^:?#@]*$)`)

// String returns the source with everything redacted that may be a credential, even if it
// is a malformed URL.
func (s Source) String() string {
	if _, ok := s.URL(); ok {
		text, _ := s.replaceCredentials(secrets.Redacted)
		return text
	}

	text := string(s)
	if strings.Contains(text, "://") { // there is no telling which part is which
		if part := urlParts().FindStringSubmatch(text); part != nil {
			return part[1] + secrets.Redacted
		}
		return secrets.Redacted
	}

	if pathOrPackage().MatchString(text) {
		return text
	}

	// This may be a URL without a scheme, so redact what would be its login, query and fragment.
	at := strings.LastIndexByte(text, '@')
	end := strings.IndexAny(text, "?#")
	if end >= 0 && end < at {
		return secrets.Redacted
	}
	if end >= 0 {
		text = text[:end+1] + secrets.Redacted
	}
	if at >= 0 {
		text = secrets.Redacted + text[at:]
	}

	return text
}

// GoString redacts the source for the %#v verb.
func (s Source) GoString() string { return strconv.Quote(s.String()) }

// MarshalJSON encodes the redacted source.
func (s Source) MarshalJSON() ([]byte, error) { return json.Marshal(s.String()) }

// HasSecret reports whether the source has a part that may be a credential.
func (s Source) HasSecret() bool { return strings.Contains(s.String(), secrets.Redacted) }
