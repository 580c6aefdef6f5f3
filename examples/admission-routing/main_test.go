package main

import (
	"reflect"
	"testing"

	"github.com/gdask/gdask/sdk/admission"
)

func configured(t *testing.T, config string) admission.Plugin {
	t.Helper()

	if err := class.Configure([]byte(config)); err != nil {
		t.Fatal(err)
	}

	p, err := class.Plugin()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestRouting_ChangesOnlyRoutedPrefixes(t *testing.T) {
	own := admission.Settings{Resources: map[string]float64{"GPU": 2}, Workers: []string{"mine"}, AllowOtherWorkers: true}
	routed := admission.Settings{Resources: map[string]float64{"GPU": 2, "SSD": 1}, Workers: []string{"big"}}

	for config, want := range map[string]admission.Settings{
		"": own,
		`{"routes": {"load": {"resources": {"SSD": 1}}}}`:                                own,
		`{"routes": {"train": {"resources": {"GPU": 1, "SSD": 1}, "workers": ["big"]}}}`: routed,
	} {
		r := (&admission.Request{Kind: admission.Graph, Groups: []*admission.Group{{Prefix: "train", Settings: own}}}).Clone()
		if err := configured(t, config).Admit(t.Context(), r); err != nil || !reflect.DeepEqual(r.Groups[0].Settings, want) {
			t.Errorf("%s: got %+v, %v", config, r.Groups[0].Settings, err)
		}
	}
}
