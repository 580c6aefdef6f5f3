package pages

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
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

// statusOrder is the sort order of features within a section.
var statusOrder = []string{Differs, DaskBug, Missing, OnlyInGdask, Same}

// statusLabels maps each status to its label on the page.
var statusLabels = map[string]string{
	Same:        "supported",
	Differs:     "differs",
	DaskBug:     "differs",
	Missing:     "missing",
	OnlyInGdask: "gdask only",
}

// apiNames matches a feature name that is only a comma-separated list of code spans.
var apiNames = lazyregexp.New("^`[^`]+`(, `[^`]+`)*$")

// ReadFeatures parses the feature list.
func ReadFeatures(text []byte) (f Features, err error) {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	err = d.Decode(&f)
	return f, err
}

const featuresIntro = `gdask replaces the Dask scheduler and speaks its protocol. This page compares gdask with Dask's
client, scheduler, workers and clusters, using Dask's terminology.

A feature is **supported** if it works as in Dask, **differs** if its behavior or API is different, **missing** if gdask
does not have it, and **gdask only** if Dask does not have it. The sections on clusters map Dask's cluster API to the Go API
and the command line. For the cluster classes in the Python package, see [Use gdask from Python](../start/dask.md).`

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
		p.heading(2, s.Section)
		p.features(s.Features)
	}
	return p.String()
}

// features adds a table of features, sorted by status. API names that work as in Dask and
// have no note share the last row.
func (p *page) features(all []Feature) {
	p.WriteString("\n| Feature | Status | Notes |\n| --- | --- | --- |\n")
	all = slices.SortedStableFunc(slices.Values(all), func(a, b Feature) int {
		return cmp.Compare(slices.Index(statusOrder, a.Status), slices.Index(statusOrder, b.Status))
	})

	var shared []string
	for _, f := range all {
		if f.Status == Same && f.Note == "" && apiNames().MatchString(f.Name) {
			shared = append(shared, f.Name)
			continue
		}
		p.featureRow(f)
	}

	if len(shared) > 0 {
		p.featureRow(Feature{Name: strings.Join(shared, ", "), Status: Same})
	}
}

func (p *page) featureRow(f Feature) {
	escape := strings.NewReplacer("|", `\|`).Replace
	_, _ = fmt.Fprintf(p, "| %s | %s | %s |\n", escape(f.Name), statusLabels[f.Status], escape(f.Note))
}
