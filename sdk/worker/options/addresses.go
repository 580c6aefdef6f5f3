package options

import (
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
)

// WithReadAddresses returns a copy of o with its addresses normalized for use by comm
// protocols. See [comm.ReadAddress].
func (o StartOptions) WithReadAddresses() (StartOptions, error) {
	addresses := []struct {
		option  field.Name
		address *string
		read    func(string) (string, error)
	}{
		{"Scheduler", &o.Scheduler, comm.ReadAddress},
		{"ListenAddress", &o.ListenAddress, comm.ReadAddress},
		{"ContactAddress", &o.ContactAddress, comm.ReadAddress},
		{"NannyListen", &o.NannyListen, comm.ReadAddress},
		{"DashboardAddress", &o.DashboardAddress, ReadDashboardAddress},
	}

	for _, a := range addresses {
		var err error
		*a.address, err = a.read(*a.address)
		if err != nil {
			return o, field.Errorf("worker: %s: %w", a.option, err)
		}
	}

	return o, nil
}

// ReadDashboardAddress converts a user-supplied worker dashboard address, which may be a
// URL, to host:port. An address with no host, such as :8790, means all interfaces. An
// empty string is returned unchanged.
func ReadDashboardAddress(text string) (string, error) {
	if text == "" {
		return "", nil
	}

	address, err := comm.ReadWebAddress(text)
	if err != nil {
		return "", err
	}

	host, port, err := comm.SplitHostPort(address, comm.NoPort)
	if err != nil {
		return "", err
	}
	return comm.JoinHostPort(host, port), nil
}
