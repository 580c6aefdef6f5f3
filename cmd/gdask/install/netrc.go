package install

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// NetrcPath returns the path of the user's .netrc file.
func (g *Getter) NetrcPath() string {
	home := cmp.Or(g.getenv("HOME"), g.getenv("USERPROFILE"), "~")
	return cmp.Or(g.getenv("NETRC"), filepath.Join(home, ".netrc"))
}

// addLogin sets the login of a URL that has none from the .netrc entry for its host.
func (g *Getter) addLogin(u *url.URL) {
	if u.User != nil {
		return
	}

	text, err := os.ReadFile(g.NetrcPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // public downloads work without it
		_, _ = fmt.Fprintf(g.Messages, "gdask: ignoring the .netrc file: %v\n", err)
	}

	logins := parseNetrc(string(text))
	u.User = cmp.Or(logins[strings.ToLower(u.Host)], logins[strings.ToLower(u.Hostname())])
}

var (
	netrcWord   = lazyregexp.New(`"((?:[^"\\]|\\.)*)"|\S+`)
	netrcEscape = lazyregexp.New(`\\(.)`)
)

// parseNetrc returns the first login for each machine. Like the go command, it ignores the
// default entry, which would send a password to any host that a lock file names.
func parseNetrc(text string) map[string]*url.Userinfo {
	var entries []map[string]string
	keyword := ""
	inMacro := false
	for line := range strings.Lines(text) {
		if inMacro {
			inMacro = strings.TrimSpace(line) != ""
			continue
		}

		for _, match := range netrcWord().FindAllStringSubmatch(line, -1) {
			word := match[0]
			if (keyword == "" && word[0] == '#') || inMacro {
				break
			}
			if word == `"`+match[1]+`"` {
				word = netrcEscape().ReplaceAllString(match[1], "$1")
			}

			switch {
			case keyword != "":
				if len(entries) > 0 {
					entries[len(entries)-1][keyword] = word
				}
				keyword = ""
			case word == "machine":
				entries = append(entries, map[string]string{})
				keyword = word
			case word == "default":
				entries = append(entries, map[string]string{})
			case word == "login" || word == "password" || word == "account":
				keyword = word
			case word == "macdef":
				inMacro = true
			}
		}
	}

	logins := map[string]*url.Userinfo{}
	for _, e := range entries {
		if host := strings.ToLower(e["machine"]); host != "" && logins[host] == nil && e["login"]+e["password"] != "" {
			logins[host] = url.UserPassword(e["login"], e["password"])
		}
	}
	return logins
}
