package pages

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Features is the content of core/docs/testdata/dask-features.yaml.
type Features struct {
	Differences []string // the most important differences
	Sections    []FeatureSection
}

// FeatureSection groups the features of one topic.
type FeatureSection struct {
	Section  string
	Features []Feature
}

// Feature is a feature of Dask or gdask.
type Feature struct {
	Name   string
	Status string // one of the constants below
	Note   string // how it differs, or why it is missing
	Tests  string // space-separated test names
}

// Values of Feature.Status.
const (
	Same        = "same"
	Differs     = "differs"
	Missing     = "missing"
	OnlyInGdask = "only in gdask"
	FaultOfDask = "fault of Dask" // a Dask bug that gdask does not have
)

// statusOrder is the sort order of features within a section.
var statusOrder = []string{Differs, Missing, FaultOfDask, Same, OnlyInGdask}

// ReadFeatures parses the feature list.
func ReadFeatures(text []byte) (f Features, err error) {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	err = d.Decode(&f)
	return f, err
}

const aboutFeatures = `gdask replaces the Dask scheduler and speaks its protocol. See [dask.md](dask.md) for how to use it from Python.
This page compares gdask with Dask's client, scheduler, workers and clusters, using Dask's terminology.`

// FeaturesPage returns the page that lists the differences from Dask.
func FeaturesPage(f Features) string {
	p := newPage("Differences from Dask")
	p.paragraph(aboutFeatures)
	p.heading(2, fmt.Sprintf("The %d main differences", len(f.Differences)))
	p.WriteString("\n")
	for _, d := range f.Differences {
		p.item(d)
	}
	for _, s := range f.Sections {
		p.heading(2, s.Section)
		p.features(s.Features)
	}
	return p.String()
}

// features lists the features that match Dask in one paragraph, followed by an item for
// each remaining feature.
func (p *page) features(all []Feature) {
	var same []string
	for _, f := range all {
		if f.Status == Same && f.Note == "" {
			same = append(same, f.Name)
		}
	}
	if len(same) > 0 {
		p.paragraph("Same as Dask: " + strings.Join(same, "; ") + ".")
	}
	if len(same) < len(all) {
		p.WriteString("\n")
	}
	all = slices.SortedStableFunc(slices.Values(all), func(a, b Feature) int {
		return cmp.Compare(slices.Index(statusOrder, a.Status), slices.Index(statusOrder, b.Status))
	})
	for _, f := range all {
		if f.Status == Same && f.Note == "" {
			continue
		}
		text := "**" + f.Name + "**"
		if f.Status != Same && f.Status != FaultOfDask {
			text += " (" + f.Status + ")"
		}
		if f.Note != "" {
			text += ": " + f.Note
		}
		p.item(text)
	}
}
