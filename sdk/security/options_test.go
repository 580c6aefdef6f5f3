package security

import (
	"reflect"
	"testing"
)

func TestOptions_Merge(t *testing.T) {
	found := Options{
		Token:             "found",
		CAFile:            "found-ca",
		Client:            Certificate{Cert: "found-cert"},
		MinVersion:        "1.3",
		Headers:           map[string]string{"A": "found"},
		RequireEncryption: true,
	}

	own := Options{TokenFile: "own", Client: Certificate{Cert: "own-cert"}, Headers: map[string]string{"A": "own"}}
	if got := (Options{}).WithDefaults(found); !reflect.DeepEqual(got, found) {
		t.Errorf("without options: %+v", got)
	}

	want := own
	want.RequireEncryption = true
	if got := own.WithDefaults(found); !reflect.DeepEqual(got, want) {
		t.Error("the token, certificates or headers are mixed")
	}
}
