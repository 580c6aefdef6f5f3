package pages

import (
	"bytes"
	"slices"

	"go.yaml.in/yaml/v4"
)

// Features is the content of cmd/gdask/pages/dask-features.yaml.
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
	Python bool   // Python users notice it, so it is on the page
	Tests  string // space-separated test names
}

// Values of Feature.Status.
const (
	Same        = "same"
	Differs     = "differs"
	Missing     = "missing"
	OnlyInGdask = "only in gdask"
	DaskBug     = "fault of Dask" // a Dask bug that gdask does not have
)

// ReadFeatures parses the feature list.
func ReadFeatures(text []byte) (f Features, err error) {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	err = d.Decode(&f)
	return f, err
}

const featuresIntro = `This page lists what a Python program may notice when it moves from Dask to gdask. For the keywords of the cluster
classes, see [Use gdask from Python](../start/dask.md). The complete [comparison](../../../cmd/gdask/pages/dask-features.yaml)
also lists the features that work as in Dask, their Go equivalents and their tests.`

// FeaturesPage returns the page that lists the differences from Dask.
func FeaturesPage(f Features) string {
	p := newPage("Differences from Dask")
	p.paragraph(featuresIntro)
	p.heading(2, "Main differences")
	p.WriteString("\n")

	for _, d := range f.Differences {
		p.item(d)
	}

	for _, s := range f.Sections {
		noticed := slices.DeleteFunc(slices.Clone(s.Features), func(f Feature) bool { return !f.Python })
		if len(noticed) == 0 {
			continue
		}

		p.heading(2, s.Section)
		p.WriteString("\n")
		for _, feature := range noticed {
			name := feature.Name
			if feature.Status == Missing {
				name += " is missing"
			}
			p.item("**" + name + ".** " + feature.Note)
		}
	}
	return p.String()
}
