package lockfile

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

const secret = "s3cr3t"

func TestSource_Redacted(t *testing.T) {
	for source, want := range map[Source]struct{ shown, public, omitted string }{
		"https://me:s3cr3t@a.org/x":             {"https://<redacted>@a.org/x", "https://a.org/x", OmittedLogin},
		"https://s3cr3t@a.org/x?raw=true":       {"https://<redacted>@a.org/x?raw=true", "https://a.org/x?raw=true", OmittedLogin},
		"https://me:p@s3cr3t@a.org/x":           {"https://<redacted>@a.org/x", "https://a.org/x", OmittedLogin},
		"https://a.org/x?t=s3cr3t&ref=v1%2F2":   {"https://a.org/x?ref=v1%2F2&<redacted>", "https://a.org/x?ref=v1%2F2", OmittedQuery},
		"https://me:s3cr3t@a.org/x?s3cr3t":      {"https://<redacted>@a.org/x?<redacted>", "https://a.org/x", OmittedQuery},
		"https://a.org/x?s3cr3t==":              {"https://a.org/x?<redacted>", "https://a.org/x", OmittedQuery},
		"https://a.org/x?download=s3cr3t":       {"https://a.org/x?<redacted>", "https://a.org/x", OmittedQuery},
		"https://a.org/x?ref=v1;token=s3cr3t":   {"https://a.org/x?<redacted>", "https://a.org/x", OmittedQuery},
		"https://a.org/x?ref=v1?token=s3cr3t":   {"https://a.org/x?<redacted>", "https://a.org/x", OmittedQuery},
		"https://a.org/x#s3cr3t":                {"https://a.org/x#<redacted>", "https://a.org/x", ""},
		"https://me:a/s3cr3t@a.org/x":           {shown: "https://<redacted>"},
		"https://me:12/s3cr3t@a.org/x":          {shown: "https://<redacted>"},
		"https://s3cr3t/more@127.0.0.1:80/x":    {shown: "https://<redacted>"},
		"https://me:p@s3cr3t.x/more@a.org/x":    {shown: "https://<redacted>"},
		"https://b.org/https://s3cr3t@a.org/x":  {shown: "https://<redacted>"},
		"https://me:s3cr3t":                     {shown: "https://<redacted>"},
		"\thttps://a.org/x?t=s3cr3t":            {shown: "<redacted>"},
		"https:/me:s3cr3t@a.org/x?t=s3cr3t":     {shown: "<redacted>@a.org/x?<redacted>"},
		"//me:s3cr3t@a.org/x":                   {shown: "<redacted>@a.org/x"},
		"s3cr3t@a.org/x":                        {shown: "<redacted>@a.org/x"},
		"a.org/x?mail=me@s3cr3t":                {shown: "<redacted>"},
		"a.org/x@v1?t=s3cr3t":                   {shown: "<redacted>@v1?<redacted>"},
		"https://a.org/@scope/x@v1.2/x.tar.gz":  {},
		"http://cache:8080/x@v1.2.tar.gz":       {},
		"https://a.org/x?job=build+linux&raw=1": {},
		"a.org/x@feature/y":                     {},
		"./x@2#3":                               {},
	} {
		if want.shown == "" {
			want.shown = string(source)
		}
		if want.public == "" {
			want.public = want.shown
		}
		if public, omitted := source.Public(); source.String() != want.shown || string(public) != want.public ||
			omitted != want.omitted {
			t.Errorf("%s: got %s, %s, %q; want %+v", string(source), source, string(public), omitted, want)
		}
		if source.HasSecret() != strings.Contains(string(source), secret) {
			t.Errorf("%s: HasSecret is %v", string(source), source.HasSecret())
		}
		wantNoSecret(t, Binary{Source: source})
	}
}

// wantNoSecret checks every way of printing v.
func wantNoSecret(t *testing.T, v any) {
	t.Helper()
	encoded, err := json.Marshal(v)
	if text := fmt.Sprintf("%v %+v %#v %s %q %s", v, v, v, v, v, encoded); err != nil || strings.Contains(text, secret) {
		t.Errorf("%v: %s", err, text)
	}
}

// FuzzParse replaces each $ in a lock file with a URL that has credentials.
func FuzzParse(f *testing.F) {
	for _, text := range []string{
		"format: 1\nplugins:\n  worker/a:\n    files:\n      linux/amd64:\n        checksum: sha256:" + strings.Repeat("0", 64) + "\n        source: $\n",
		"format: $", "format: 1\nplugins: {'$': 1}", "format: 1\nplugins: {worker/a: {files: {'$': {checksum: !!int '$'}}}}",
		"a: &a {format: 1}\n<<: *a\nplugins:", "a: &a [*a]", "$: 1\n$: 2",
	} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, secret) {
			return
		}

		lock, err := parse([]byte(strings.ReplaceAll(text, "$", "https://me:"+secret+"@a.org/x?t="+secret)))
		if err != nil {
			wantNoSecret(t, err.Error())
			return
		}

		for _, p := range lock.Plugins {
			for _, b := range p.Files {
				wantNoSecret(t, b.Source)
				if !checksum().MatchString(b.Checksum) {
					t.Errorf("accepted the checksum %q", b.Checksum)
				}
			}
		}

		lock.Set("worker/new", "1", Binary{})
	})
}
