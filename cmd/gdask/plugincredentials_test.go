//go:build unix

package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/plugins/lockfile"
)

const urlSecret = "s3cr3t"

// privateServer serves files to requests that have urlSecret as their password or "sig"
// parameter, and a sign-in page to others.
func privateServer(t *testing.T, files map[string]string) string {
	t.Helper()

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != urlSecret && r.FormValue("sig") != urlSecret {
			_, _ = io.WriteString(w, "<!DOCTYPE html><html>Sign in to see "+r.URL.String())
			return
		}
		_, _ = io.WriteString(w, files[r.URL.Path+r.FormValue("ref")+r.FormValue("v")])
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// discreet runs a command and checks that it does not print urlSecret.
func discreet(t *testing.T, env []string, args ...string) result {
	t.Helper()
	r := command(t, env, args...)
	if strings.Contains(r.out+r.err, urlSecret) {
		t.Errorf("%v printed the secret:\n%s%s", args, r.out, r.err)
	}
	return r
}

// installer returns a function that runs `gdask plugin install` with one lock file, and that file's path.
func installer(t *testing.T) (install func(env []string, args ...string) result, lock string) {
	t.Helper()
	config := write(t, "cluster.yaml", "log-level: trace\n")
	return func(env []string, args ...string) result {
		t.Helper()
		return discreet(t, env, append([]string{"--config", config, "plugin", "install"}, args...)...)
	}, filepath.Join(filepath.Dir(config), lockfile.Name)
}

func TestPluginInstall_QueryToken(t *testing.T) {
	const far = "--platform=linux/s390x"
	base := privateServer(t, map[string]string{
		"/demo1": pluginText(t, "1.0.0"),
		"/demo2": pluginText(t, "2.0.0"),
		"/far":   "\x7fELF\x02\x01\x01" + strings.Repeat("\x00", 9) + "\x02\x00\x16\x00\x01" + strings.Repeat("\x00", 100),
	})
	own := base + "/demo?sig=" + urlSecret + "&ref=1#" + urlSecret
	build := base + "/far?sig=" + urlSecret
	install, lock := installer(t)
	first, second := environ(t), environ(t)
	install(first, own, "--json").want(t, exitOK, "does not record the URL's query", `"source": "`+base+`/demo?ref=1"`)
	install(first, build, far).want(t, exitOK, "--locked 'URL' --platform linux/s390x")
	locked := textOf(t, lock)
	if strings.Contains(locked, urlSecret) {
		t.Errorf("lock file:\n%s", locked)
	}

	install(second).want(t, exitFailed, "an HTML page", "pass the full URL", "plugin install --locked 'URL'")
	install(second, "--locked", strings.Replace(own, "ref=1", "ref=2", 1)).want(t, exitFailed, "checksum mismatch")
	install(second, "--locked", build).want(t, exitFailed, "checksum mismatch")
	install(second, "--locked", own).want(t, exitOK, "installed worker/demo 1.0.0")
	install(second, far).want(t, exitFailed, "--locked 'URL' --platform linux/s390x")
	install(second, "--locked", own, far).want(t, exitFailed, "checksum mismatch")
	install(second, "--locked", build, far).want(t, exitOK, "installed worker/demo 1.0.0 for linux/s390x")
	install(second, far).want(t, exitOK, "already installed")
	install(environ(t), "--locked", write(t, "copy", pluginText(t, "1.0.0"))).want(t, exitOK)
	if after := textOf(t, lock); after != locked {
		t.Errorf("the lock file has changed from\n%s\nto\n%s", locked, after)
	}
}

func TestPluginInstall_PasswordFromNetrc(t *testing.T) {
	base := privateServer(t, map[string]string{"/demo": pluginText(t, "1.0.0"), "/demo2": pluginText(t, "2.0.0")})
	source := strings.Replace(base, "//", "//me:"+urlSecret+"@", 1) + "/demo"
	install, lock := installer(t)
	install(environ(t), source).want(t, exitOK)

	locked := textOf(t, lock)
	second := environ(t)
	netrc := filepath.Join(homeOf(second), ".netrc")
	install(second).want(t, exitFailed, `add "machine 127.0.0.1 login USER password PASSWORD" to `+netrc)

	if err := os.WriteFile(netrc, []byte("machine 127.0.0.1 login me password "+urlSecret), 0o600); err != nil {
		t.Fatal(err)
	}

	install(second).want(t, exitOK, "installed worker/demo 1.0.0")
	if after := textOf(t, lock); after != locked || strings.Contains(after, urlSecret) {
		t.Errorf("lock file before:\n%s\nafter:\n%s", locked, after)
	}
	install(second, source+"?v=2").want(t, exitOK, "/demo has changed", "installed worker/demo 2.0.0")
}

func TestPluginInstall_WarnsOfSecretInLockFile(t *testing.T) {
	source := privateServer(t, map[string]string{"/demo": pluginText(t, "1.0.0")}) + "/demo?sig=" + urlSecret
	env := environ(t)
	discreet(t, env, "plugin", "install", source).want(t, exitOK)

	old := strings.Replace(textOf(t, lockPath(env)), "\n        omitted: query", "?sig="+urlSecret, 1)
	if err := os.WriteFile(lockPath(env), []byte(old), 0o600); err != nil {
		t.Fatal(err)
	}

	if err := os.Remove(installedPath(env)); err != nil {
		t.Fatal(err)
	}

	for _, line := range []string{"plugin install --json", "plugin install --json", "plugin list", "config check"} {
		discreet(t, env, strings.Fields(line)...).want(t, exitOK, "may contain a secret in the URL of worker/demo")
	}
	if after := textOf(t, lockPath(env)); after != old {
		t.Errorf("other machines can no longer use the lock file:\n%s", after)
	}
	if r := discreet(t, env, "plugin", "install", source); strings.Contains(r.err, "may contain") ||
		strings.Contains(textOf(t, lockPath(env)), urlSecret) {
		t.Errorf("the advice did not remove the secret: %s", r.err)
	}
}

func TestPluginInstall_RedactsMalformedURLs(t *testing.T) {
	env := environ(t)
	for _, line := range []string{
		"plugin install ftp://$", "plugin install https:/$", "plugin install $", "plugin install https://me:a/$", "plugin install 127.0.0.1/x?t=s3cr3t",
		"plugin install --sha256 https://$", "plugin install --platform=https://$", "plugin install --json=https://$", "plugin install -x=https://$",
		"plugin https://$", "plugin list https://$", "plugin remove https://$", "plugin inspect https://$", "plugin verify https://$",
		"plugin test https://$", "plugin new https://$", "https://$", "plugin install --config https://$",
	} {
		for _, end := range []string{"", "\r"} { // as read from a file with Windows line endings
			if r := discreet(t, env, strings.Split(strings.Replace(line, "$", "me:s3cr3t@127.0.0.1/x?t=s3cr3t", 1)+end, " ")...); r.code == exitOK {
				t.Errorf("%s succeeded", line)
			}
		}
	}
}
