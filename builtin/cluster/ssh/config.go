package ssh

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// config is the schema of plugins.cluster.ssh.config.
type config struct {
	jobSettings

	Pools          map[string]jobSettings `json:"pools" doc:"per-pool settings, keyed by pool name; unset fields inherit the top-level values"`
	Builds         []string               `json:"builds" doc:"local paths to builds of this program for other platforms; each host receives the matching build"`
	ConnectOptions map[string]optionValue `json:"connect-options" doc:"ssh_config options for all hosts, such as Port: 2222 or IdentityFile: ~/.ssh/cluster; ~/.ssh/config also applies"`
}

// jobSettings specifies where jobs run.
type jobSettings struct {
	Hosts      []string `json:"hosts" doc:"hosts to run workers on, each a ~/.ssh/config alias, HOST, USER@HOST or USER@HOST:PORT; new workers go to the host with the fewest, and a host listed twice gets twice as many"`
	Executable string   `json:"executable" doc:"path on the hosts to gdask, this program, or a script that ends with exec gdask \"$@\"; by default, this program is copied to each host"`
}

// optionValue is a string that may also be written as a number or boolean.
type optionValue string

// UnmarshalText converts booleans to ssh's yes and no.
func (v *optionValue) UnmarshalText(text []byte) error {
	*v = optionValue(text)
	switch *v {
	case "true":
		*v = "yes"
	case "false":
		*v = "no"
	}
	return nil
}

var optionName = lazyregexp.New(`^[A-Za-z]+$`)

// options converts the user's connect options to ssh command-line arguments.
func (c *config) options() (options []string, err error) {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(c.ConnectOptions)) {
		value := c.ConnectOptions[name]
		switch {
		case !optionName().MatchString(name):
			errs = append(errs, sdk.FieldErrorf("connect-options."+name, "%q is not an ssh option; see \"man ssh_config\" for "+
				"valid names, such as IdentityFile", name))
		case value == "":
			errs = append(errs, sdk.FieldErrorf("connect-options."+name,
				"value is empty; specify a string or number, as in ~/.ssh/config"))
		}

		if strings.EqualFold(name, "IgnoreUnknown") {
			value = "*" // as in ownOptions, which the user's value would override
		}
		options = append(options, "-o", fmt.Sprintf("%s=%s", name, value))
	}

	return options, errors.Join(errs...)
}

// check validates the configuration and normalizes host names.
func (c *config) check() error {
	if len(c.Hosts) == 0 && len(c.Pools) == 0 {
		return sdk.FieldErrorf("hosts", "required; list the hosts to run workers on, such as [node1, me@node2], "+
			"or run \"gdask ssh node1 me@node2\"")
	}

	c.readHosts()

	errs := []error{c.jobSettings.check()}
	for name, s := range c.Pools {
		s.readHosts()
		if err := s.check(); err != nil {
			errs = append(errs, sdk.FieldErrorf("pools."+name, "%w", err))
		}
	}
	return errors.Join(errs...)
}

// hostWithPort matches HOST:PORT and USER@HOST:PORT, which ssh accepts only with an
// ssh:// prefix.
var hostWithPort = lazyregexp.New(`^([^-@:/\s][^@:/\s]*@)?([^-@:/\s\[\]][^@:/\s\[\]]*|\[[0-9A-Fa-f:.%]+\]):[0-9]+$`)

// readHosts normalizes typed or pasted host names to forms that ssh accepts.
func (s *jobSettings) readHosts() {
	for i, h := range s.Hosts {
		h = strings.TrimRight(textutil.CleanInput(h), ",;/'\"")
		if len(h) > len("ssh://") && strings.EqualFold(h[:len("ssh://")], "ssh://") {
			h = "ssh://" + h[len("ssh://"):]
		} else if hostWithPort().MatchString(h) {
			h = "ssh://" + h
		} else {
			h = strings.NewReplacer("[", "", "]", "").Replace(h) // an IPv6 address
		}
		s.Hosts[i] = h
	}
}

// check rejects invalid host names, including those that ssh would parse as options.
func (s *jobSettings) check() error {
	var errs []error
	for _, h := range s.Hosts {
		if h == "" || strings.HasPrefix(h, "-") ||
			strings.ContainsFunc(h, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
			errs = append(errs, sdk.FieldErrorf("hosts",
				"invalid host name %q; use an ssh destination such as node1 or me@node1", h))
		}
	}
	return errors.Join(errs...)
}

// settingsOf returns the job settings for a pool.
func (c *config) settingsOf(pool string) (jobSettings, error) {
	s := c.jobSettings
	override := c.Pools[pool]
	if len(override.Hosts) > 0 {
		s.Hosts = override.Hosts
	}
	if override.Executable != "" {
		s.Executable = override.Executable
	}
	if len(s.Hosts) == 0 {
		return s, fmt.Errorf("pool %q has no hosts; list them in plugins.cluster.ssh.config.pools.%[1]s.hosts", pool)
	}
	return s, nil
}
