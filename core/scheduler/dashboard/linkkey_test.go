package dashboard

import (
	"crypto/rand"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/security"
)

func TestLinkKey_RequiredIfUsersUnknown(t *testing.T) {
	defer peeruid.DisableTCP()()

	for _, prefix := range []string{"", "/below"} {
		d, _ := newDashboard(t)
		d.options.Prefix = prefix
		d.options.API = true
		d.options.Access = security.Options{Token: clusterToken}.Access()
		d.linkKey = newLinkKey(d.options)

		if err := d.Start(t.Context(), "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}

		plain := strings.TrimSuffix(d.Link(""), "/status")
		keyed := strings.TrimSuffix(d.OwnerLink(""), "/status")
		outdated := plain + newLinkKey(d.options)
		readOnly := security.ReadOnlyToken(clusterToken)
		for _, k := range []struct {
			method, url, token string
			want               int
		}{
			{"GET", plain + "/status", "", http.StatusForbidden},
			{"GET", plain + "/health", "", http.StatusOK},
			{"GET", plain + "/status", clusterToken, http.StatusOK},
			{"GET", keyed + "/status", "", http.StatusOK},
			{"GET", keyed + "/", "", http.StatusOK}, // the redirect keeps the key
			{"GET", keyed + "/info/main/logs.html", "", http.StatusOK},
			{"GET", keyed + "/info/task/a%2Fb.html", "", http.StatusNotFound},
			{"GET", keyed + "/profile", readOnly, http.StatusForbidden},
			{"GET", keyed[:len(keyed)-1] + "/status", "", http.StatusForbidden},
			{"GET", outdated + "/status", "", http.StatusForbidden},
			{"GET", outdated + "/status", clusterToken, http.StatusOK},
			{"GET", plain + "/json/status.json", readOnly, http.StatusOK},
			{"POST", keyed + "/api/v1/retire_workers", "", http.StatusUnauthorized},
		} {
			r, _ := http.NewRequestWithContext(t.Context(), k.method, k.url, nil)
			r.Close = true
			if k.token != "" {
				r.Header.Set("Authorization", "Bearer "+k.token)
			}

			response, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}

			body, _ := io.ReadAll(response.Body)
			_ = response.Body.Close()
			if response.StatusCode != k.want || strings.Contains(string(body), d.linkKey) {
				t.Errorf("%s %s: got %s, want %d without the key in the body: %.200s",
					k.method, k.url, response.Status, k.want, body)
			}
		}

		if err := d.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

func TestLinkKey_RemovedForLogs(t *testing.T) {
	for link, want := range map[string]string{
		"http://a:1/foo" + keyMarker + rand.Text() + "/status": "http://a:1/foo/status",
		"http://a:1/key-A/status":                              "http://a:1/key-A/status", // a prefix
	} {
		if got := WithoutLinkKey(link); got != want {
			t.Errorf("%s: got %s, want %s", link, got, want)
		}
	}
}
