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
		fused := &admission.Group{Prefix: "sum", Steps: []string{"sum", "train"}, Settings: own}
		r := (&admission.Request{Kind: admission.Graph, Groups: []*admission.Group{fused}}).Clone()
		if err := configured(t, config).Admit(t.Context(), r); err != nil || !reflect.DeepEqual(r.Groups[0].Settings, want) {
			t.Errorf("%s: got %+v, %v", config, r.Groups[0].Settings, err)
		}
	}
}

func TestRouting_FusedStepsNeedCommonWorkers(t *testing.T) {
	p := configured(t, `{"routes": {"load": {"workers": ["a", "b"]}, "train": {"workers": ["b", "c"]}, "plot": {"workers": ["c"]}}}`)

	g := &admission.Group{Steps: []string{"load", "train"}}
	err := p.Admit(t.Context(), &admission.Request{Groups: []*admission.Group{g}})
	if err != nil || !reflect.DeepEqual(g.Workers, []string{"b"}) {
		t.Errorf("got %v, %v", g.Workers, err)
	}

	g.Steps = []string{"load", "plot"}
	if p.Admit(t.Context(), &admission.Request{Groups: []*admission.Group{g}}) == nil {
		t.Errorf("accepted for the workers %v", g.Workers)
	}
}
