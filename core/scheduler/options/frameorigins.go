package options

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// originHost matches the hosts that a Content-Security-Policy can name, without wildcards.
var originHost = lazyregexp.New(`^[a-z0-9-]+(\.[a-z0-9-]+)*\.?(:\d{1,5})?$`)

// CompleteOrigin returns the origin of a URL. For example, http://localhost:8888/lab
// becomes http://localhost:8888.
func CompleteOrigin(text string) (string, error) {
	u, err := url.Parse(strings.ToLower(strings.TrimSpace(text)))
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || !originHost().MatchString(u.Host) {
		text, _, _ = strings.Cut(text, "?") // Jupyter prints its URL with its token
		return "", fmt.Errorf("invalid origin %q: must be http:// or https:// and one host name or IPv4 address, "+
			"such as http://localhost:8888", text)
	}
	return u.Scheme + "://" + u.Host, nil
}

func completeFrameOrigins(configured []string) (origins []string, err error) {
	if len(configured) == 0 {
		return jupyterOrigins(), nil
	}

	origins = make([]string, len(configured))
	for i, text := range configured {
		if origins[i], err = CompleteOrigin(text); err != nil {
			return nil, err
		}
	}
	return origins, nil
}

// jupyterOrigins returns the origins of the Jupyter server whose kernel or terminal started
// this process, if any. Its pages can already run code as this user, so showing them the
// dashboard's panels grants nothing new.
func jupyterOrigins() (origins []string) {
	u, err := url.Parse(cmp.Or(kernelServerURL(), os.Getenv("JUPYTER_SERVER_URL")))
	if err != nil || u.Port() == "" {
		return nil
	}

	hosts := []string{u.Hostname()}

	// A server that listens on all interfaces reports the machine's name.
	machine, _ := os.Hostname()
	if slices.Contains([]string{"localhost", "127.0.0.1", "0.0.0.0", machine}, u.Hostname()) {
		hosts = append(hosts, "localhost", "127.0.0.1")
	}

	for _, host := range hosts {
		origin, err := CompleteOrigin(u.Scheme + "://" + net.JoinHostPort(host, u.Port()))
		if err == nil && !slices.Contains(origins, origin) {
			origins = append(origins, origin)
		}
	}
	return origins
}

// kernelServerURL returns the URL of the Jupyter server that started this process's kernel,
// or "". A kernel is told only the server's process ID, which names a file in Jupyter's
// runtime directory.
func kernelServerURL() string {
	pid := os.Getenv("JPY_PARENT_PID")
	if pid == "" {
		return ""
	}

	home, _ := os.UserHomeDir()
	directories := []string{
		os.Getenv("JUPYTER_RUNTIME_DIR"),
		filepath.Join(os.Getenv("JUPYTER_DATA_DIR"), "runtime"),
		filepath.Join(cmp.Or(os.Getenv("XDG_DATA_HOME"), filepath.Join(home, ".local", "share")), "jupyter", "runtime"),
		filepath.Join(home, "Library", "Jupyter", "runtime"),
		filepath.Join(home, "Library", "Application Support", "jupyter", "runtime"),
	}
	for _, directory := range directories {
		if !filepath.IsAbs(directory) { // its environment variable is not set
			continue
		}

		var server struct {
			URL string `json:"url"`
		}

		text, err := os.ReadFile(filepath.Join(directory, "jpserver-"+pid+".json"))
		if err == nil && json.Unmarshal(text, &server) == nil {
			return server.URL
		}
	}

	return ""
}
