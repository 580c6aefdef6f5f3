package options

import (
	"strings"
	"testing"
)

func TestAddresses_Forms(t *testing.T) {
	o, err := StartOptions{
		Scheduler:      " TCP://Host:8786/ ",
		ListenAddress:  "tcp://*:0",
		ContactAddress: "'me:1'",
		NannyListen:    "::1",
		Options:        Options{DashboardAddress: "http://127.0.0.1:8790/metrics"},
	}.WithReadAddresses()

	got := strings.Join([]string{o.Scheduler, o.ListenAddress, o.ContactAddress, o.NannyListen, o.DashboardAddress}, " ")
	if want := "tcp://host:8786 tcp://0.0.0.0:0 me:1 [::1] 127.0.0.1:8790"; err != nil || got != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
	if _, err := (StartOptions{ContactAddress: "::1:8786"}).WithReadAddresses(); err == nil ||
		!strings.Contains(err.Error(), "ContactAddress: ") {
		t.Errorf("an address that can mean two: %v", err)
	}

	for in, want := range map[string]string{"": "", ":8790": ":8790", "[::1]:0": "[::1]:0"} {
		if got, err := ReadDashboardAddress(in); err != nil || got != want {
			t.Errorf("%q: %q, %v; want %q", in, got, err, want)
		}
	}

	for _, in := range []string{"8790", "localhost", "h:99999"} {
		if got, err := ReadDashboardAddress(in); err == nil {
			t.Errorf("%q is read as %q", in, got)
		}
	}
}
