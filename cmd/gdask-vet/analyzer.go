package main

import (
	"golang.org/x/tools/go/analysis"

	"github.com/gdask/gdask/cmd/gdask-vet/internal/check"
)

var analyzer = &analysis.Analyzer{
	Name:      "gdask",
	Doc:       "report calls that gdask would reject at run time",
	Run:       analyze,
	FactTypes: []analysis.Fact{new(functionsFact)},
}

// functionsFact passes a package's registered functions to the packages that import it.
type functionsFact struct{ Functions check.Functions }

// AFact implements analysis.Fact.
func (*functionsFact) AFact() {}

// analyze checks one package. Most dependencies do not use gdask and are skipped.
func analyze(pass *analysis.Pass) (any, error) {
	usesGdask := false
	imported := map[string]check.Functions{}
	for _, dependency := range pass.Pkg.Imports() {
		if dependency.Path() == check.GdaskPath {
			usesGdask = true
		}

		var fact functionsFact
		if pass.ImportPackageFact(dependency, &fact) {
			imported[dependency.Path()] = fact.Functions
		}
	}
	if !usesGdask && len(imported) == 0 {
		return nil, nil
	}

	source := &check.Package{
		Fset:     pass.Fset,
		Files:    pass.Files,
		Types:    pass.Pkg,
		Info:     pass.TypesInfo,
		Imported: imported,
	}
	diagnostics, exported := source.Check()

	for _, d := range diagnostics {
		pass.Report(analysis.Diagnostic{Pos: d.Pos, Message: d.Text})
	}
	if len(exported) > 0 {
		pass.ExportPackageFact(&functionsFact{exported})
	}
	return nil, nil
}
