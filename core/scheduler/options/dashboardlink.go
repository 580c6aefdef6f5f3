package options

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// defaultDashboardLink is the default template for the status page URL.
const defaultDashboardLink = "{scheme}://{host}:{port}{prefix}/status"

var prefixPattern = lazyregexp.New(`^(/[A-Za-z0-9._~-]+)+$`)

// CompletePrefix normalizes the dashboard's path prefix to a form such as "/foo", or ""
// if there is none. Leading and trailing slashes are optional.
func CompletePrefix(text string) (string, error) {
	text = strings.Trim(strings.TrimSpace(text), "/")
	if text == "" {
		return "", nil
	}

	text = "/" + text
	if !prefixPattern().MatchString(text) {
		return "", fmt.Errorf("invalid dashboard prefix %q: must be a path such as /foo, "+
			"containing only letters, digits, -, ., _ and ~", text)
	}
	return text, nil
}

// CompleteDashboardAddress normalizes a user-supplied address to host:port. For example,
// both 8787 and http://127.0.0.1:8787/status become 127.0.0.1:8787. It returns "" if the
// dashboard is disabled.
func CompleteDashboardAddress(text string) (string, error) {
	text = strings.TrimSpace(text)
	if text == "" || strings.EqualFold(text, "none") {
		return "", nil
	}

	address, err := comm.ReadWebAddress(text)
	if addressErr, ok := errors.AsType[*comm.AddressError](err); ok {
		return "", errors.New(addressErr.Reason())
	}

	if _, err := strconv.Atoi(address); err == nil {
		address = ":" + address
	}

	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", errors.New("expected host:port, :port or none")
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return "", fmt.Errorf("invalid port %s: must be between 1 and 65535, or 0 to pick a free port", port)
	}
	return net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port), nil
}

// DashboardServer holds the values of the placeholders in a link template.
type DashboardServer struct{ Scheme, Host, Port, Prefix string }

// Link expands template into the status page URL. The placeholders {scheme}, {host},
// {port} and {prefix} refer to the fields of s; any other name refers to an environment
// variable. An empty template selects the default.
func (s DashboardServer) Link(template string) (string, error) {
	template = cmp.Or(template, defaultDashboardLink)
	fields := map[string]string{"scheme": s.Scheme, "host": s.Host, "port": s.Port, "prefix": s.Prefix}
	var link strings.Builder
	text, rest, found := strings.Cut(template, "{")
	link.WriteString(text)

	for found {
		name, after, closed := strings.Cut(rest, "}")
		if !closed {
			return "", fmt.Errorf("invalid dashboard link %q: missing }", template)
		}

		value, known := fields[name]
		if !known {
			value, known = os.LookupEnv(name)
		}
		if !known {
			return "", fmt.Errorf("invalid dashboard link %q: environment variable %s is not set; set it, or use only "+
				"{scheme}, {host}, {port} and {prefix}", template, name)
		}

		text, rest, found = strings.Cut(after, "{")
		link.WriteString(value + text)
	}

	return link.String(), nil
}
