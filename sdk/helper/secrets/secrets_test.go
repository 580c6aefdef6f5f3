package secrets

import (
	"reflect"
	"testing"
)

func TestHide_ByName(t *testing.T) {
	in := map[string]any{
		"user":    "u",
		"API_KEY": "k",
		"list":    []any{map[string]any{"Password": "p", "x": 1}, "s"},
		"inner":   map[string]any{"auth-token": []any{"t"}, "monkey": "m"},
	}

	want := map[string]any{
		"user":    "u",
		"API_KEY": Redacted,
		"list":    []any{map[string]any{"Password": Redacted, "x": 1}, "s"},
		"inner":   map[string]any{"auth-token": Redacted, "monkey": "m"},
	}
	if got := Redact(in); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v", got)
	}
	if in["API_KEY"] != "k" {
		t.Error("the argument was changed")
	}
}

func TestRedact_EmbeddedSecrets(t *testing.T) {
	const r = Redacted
	for in, want := range map[string]string{
		"redis://user:hush@host:6379/0":             "redis://user:" + r + "@host:6379/0",
		"redis://:hu@sh@host":                       "redis://:" + r + "@host",
		"postgres://u:hu/sh@host/db":                "postgres://u:" + r + "@host/db",
		"tcp://a:1,redis://u:hush@b:2":              "tcp://a:1,redis://u:" + r + "@b:2",
		"https://hush@host/x.git":                   "https://" + r + "@host/x.git",
		"https://host/?user=u&access_key=hush":      "https://host/?user=u&access_key=" + r,
		"h/?key=hush&X-Amz-Signature=hush&monkey=1": "h/?key=" + r + "&X-Amz-Signature=" + r + "&monkey=1",
		`url is "me:hush@host:4318"`:                `url is "me:` + r + `@host:4318"`,
		"python:3@sha256:12ab":                      "python:3@sha256:12ab",
		"host=h password=hush dbname=d":             "host=h password=" + r + " dbname=d",
		`host=h password = 'hush \' hush' dbname=d`: "host=h password = " + r + " dbname=d",
		"Server=s;Uid=u;Pwd=hush hush;Encrypt=yes":  "Server=s;Uid=u;Pwd=" + r + ";Encrypt=yes",
		`{"user": "u", "password": "hush"}`:         `{"user": "u", "password": ` + r + `}`,
		"serve --token hush --port 1":               "serve --token " + r + " --port 1",
		"cert\n-----BEGIN EC PRIVATE KEY-----\nhush\n-----END EC PRIVATE KEY-----\nmore": "cert\n" + r + "\nmore",
		"-----BEGIN PRIVATE KEY-----\nhush":                                              r,
		// No secrets.
		"tcp://host:8786": "tcp://host:8786", "http://host:80/a@b": "http://host:80/a@b", "ssh://git@host/x": "ssh://git@host/x",
		"/home/me/tokens": "/home/me/tokens", "-----BEGIN CERTIFICATE-----\nx": "-----BEGIN CERTIFICATE-----\nx", "a=b; c=d": "a=b; c=d",
	} {
		if got := RedactText(in); got != want {
			t.Errorf("%s\n gives %s\n want  %s", in, got, want)
		}
	}
}

func TestHide_TLSKeys(t *testing.T) {
	in := map[string]any{
		"tls":            map[string]any{"ca-file": "ca.pem", "scheduler": map[string]any{"key": "k", "cert": "c"}},
		"args":           []string{"--password", "hush", "--key", "v"},
		"key":            "plain",
		"tls_client_key": "k",
		"token-file":     "/t",
	}

	want := map[string]any{
		"tls":            map[string]any{"ca-file": "ca.pem", "scheduler": map[string]any{"key": Redacted, "cert": "c"}},
		"args":           []any{"--password", Redacted, "--key", "v"},
		"key":            "plain",
		"tls_client_key": Redacted,
		"token-file":     "/t",
	}
	if got := Redact(in); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v", got)
	}
}
