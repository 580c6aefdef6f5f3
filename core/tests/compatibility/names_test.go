package compatibility_test

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// names maps each name that users can rely on, as the changelog would spell it, to its definition.
// The definition is empty if only the name is compared.
type names map[string]string

// nameKinds are the places in which a source tree defines names, other than its Go API.
var nameKinds = map[string]func(t *testing.T, tree string) names{
	"commands": referencePage("commands.md", commandNames),
	"keys":     referencePage("configuration-keys.md", keyNames),
	"python":   referencePage("python.md", pythonNames),
	"proto":    protoNames,
}

func TestNames_Documented(t *testing.T) {
	skipWithoutBaseline(t)
	for kind, list := range nameKinds {
		t.Run(kind, func(t *testing.T) {
			checkNames(t, list(t, baselineTree(t)), list(t, thisTree(t)), namedInSteps)
		})
	}
}

func TestNames_GoAPI(t *testing.T) {
	skipWithoutBaseline(t)
	t.Parallel()

	was, is := goAPIs(t, baselineTree(t), thisTree(t), readLines(t, "../public.txt"))
	checkNames(t, was.names, is.names, goNamedInSteps)

	if found := newInternalTypeUses(was, is); len(found) > 0 {
		t.Errorf("%s\nKeep these out of the public API, or export the types from a package in core/tests/public.txt.",
			strings.Join(found, "\n"))
	}
}

// skipWithoutBaseline keeps make test independent of Git's history.
func skipWithoutBaseline(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipping the comparison with the baseline in short mode")
	}
}

func checkNames(t *testing.T, was, is names, isExcused excuse) {
	t.Helper()

	// A page with a new layout must not turn the check off.
	if len(was) < 50 {
		t.Fatalf("found only %d names in the baseline", len(was))
	}

	steps := upgradeSteps(t, baselineTree(t), thisTree(t))
	if broken := brokenNames(was, is, steps, isExcused); len(broken) > 0 {
		t.Errorf("%s\nUsers rely on these. Restore them, or name each in backticks under %q in CHANGELOG.md.",
			strings.Join(broken, "\n"), upgradeHeading)
	}
}

// brokenNames describes the names that were removed or changed without an upgrade step.
func brokenNames(was, is names, steps string, isExcused excuse) []string {
	var broken []string
	for _, name := range slices.Sorted(maps.Keys(was)) {
		definition, exists := is[name]
		if (exists && isCompatible(was[name], definition)) || isExcused(name, steps, is) {
			continue
		}

		if exists {
			broken = append(broken, fmt.Sprintf("`%s` has changed\n  was: %s\n  is:  %s", name, was[name], definition))
		} else {
			broken = append(broken, fmt.Sprintf("`%s` was removed", name))
		}
	}
	return broken
}

// isCompatible allows a Go method to lose its pointer receiver, and a Go type to become comparable.
func isCompatible(was, is string) bool {
	return is == was || pointerReceiver+is == was || is == was+isComparable
}

// An excuse reports whether the upgrade steps cover a name. It also gets the names that exist today.
type excuse func(name, steps string, today names) bool

// namedInSteps accepts the name itself, or an owner that is gone, such as a flag's command. An owner
// that still exists does not count, because steps also name the commands that users should run.
func namedInSteps(name, steps string, today names) bool {
	return slices.ContainsFunc(withOwners(name), func(owner string) bool {
		_, exists := today[owner]
		return (owner == name || !exists) && strings.Contains(steps, "`"+owner+"`")
	})
}

// goNamedInSteps accepts the name itself, or the type that it is a member of.
func goNamedInSteps(name, steps string, _ names) bool {
	return slices.ContainsFunc(withOwners(name), func(owner string) bool {
		return strings.Contains(steps, "`"+owner+"`")
	})
}

// withOwners returns a name and its prefixes of two or more parts: a.b.c and a.b for a.b.c.
// A single part, such as gdask, is too common to stand for anything.
func withOwners(name string) []string {
	const separators = ". ("

	all := []string{name}
	for i, c := range name {
		if strings.ContainsRune(separators, c) && strings.ContainsAny(name[:i], separators) {
			all = append(all, name[:i])
		}
	}
	return all
}

const upgradeHeading = "## Upgrade steps"

// upgradeSteps returns the changelog's upgrade steps as one line. It omits the lines that the
// baseline already had, since they describe earlier changes.
func upgradeSteps(t *testing.T, baseline, tree string) string {
	t.Helper()

	earlier := slices.Collect(strings.Lines(readFile(t, filepath.Join(baseline, "CHANGELOG.md"))))
	_, section, _ := strings.Cut(readFile(t, filepath.Join(tree, "CHANGELOG.md")), "\n"+upgradeHeading+"\n")

	var words []string
	for line := range strings.Lines(section) {
		if strings.HasPrefix(line, "## ") {
			break
		}
		if !slices.Contains(earlier, line) {
			words = append(words, strings.Fields(line)...)
		}
	}
	return strings.Join(words, " ")
}

// parseExemptions returns the paths in lines of the form "PATH: WORDS", whose words must be in the upgrade steps.
func parseExemptions(lines []string, steps string) ([]string, error) {
	var paths []string
	for _, line := range lines {
		path, words, _ := strings.Cut(line, ": ")
		if words == "" || !strings.Contains(steps, words) {
			return nil, fmt.Errorf("%q quotes no new line under %q in CHANGELOG.md", line, upgradeHeading)
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// referencePage returns a function that lists the names on a generated page of a tree's manual.
func referencePage(file string, parse func(page string) names) func(*testing.T, string) names {
	return func(t *testing.T, tree string) names {
		t.Helper()
		return parse(readFile(t, filepath.Join(tree, "core", "docs", "reference", file)))
	}
}

var (
	longFlag = regexp.MustCompile(`--[\w-]+`)
	flagItem = regexp.MustCompile("^- (?:`(-\\w)`, )?`(--[\\w-]+)")
	keyItem  = regexp.MustCompile("(?m)^- \\*\\*`([^`]+)`\\*\\*")
)

// commandNames lists commands and flags, as in "gdask status" and "gdask status --check".
// A flag that is listed outside a command's section stands alone.
func commandNames(page string) names {
	found := names{}
	command := ""
	isShared := false
	for line := range strings.Lines(page) {
		if heading, ok := strings.CutPrefix(strings.TrimSpace(line), "### "); ok {
			command = ""
			if strings.HasPrefix(heading, "gdask") {
				command = heading
				found[command] = ""
			}
		}

		isShared = strings.HasPrefix(line, "Flags shared with") || (isShared && line != "\n")
		if isShared {
			for _, flag := range longFlag.FindAllString(line, -1) {
				found[command+" "+flag] = ""
			}
		}

		if item := flagItem.FindStringSubmatch(line); item != nil {
			for flag := range strings.FieldsSeq(item[1] + " " + item[2]) {
				found[strings.TrimSpace(command+" "+flag)] = ""
			}
		}
	}
	return found
}

func keyNames(page string) names {
	found := names{}
	for _, item := range keyItem.FindAllStringSubmatch(page, -1) {
		found[item[1]] = ""
	}
	return found
}

var (
	pythonDefinition = regexp.MustCompile("^(?:`(gdask\\.\\w+)(\\(.*\\))?`$|\\*\\*`(\\w+\\.\\w+)(\\(.*?\\))?`\\*\\*)")
	pythonAttribute  = regexp.MustCompile("^- `(\\w+): ")
	pythonParameter  = regexp.MustCompile(`(?:\(|, )([A-Za-z_]\w*)`)
)

// pythonNames lists classes, functions, members and parameters, as in "gdask.Client",
// "gdask.Client.cancel" and "gdask.Client.cancel(interrupt)".
func pythonNames(page string) names {
	found := names{}
	class := ""
	for line := range strings.Lines(page) {
		if attribute := pythonAttribute.FindStringSubmatch(line); attribute != nil {
			found[class+"."+attribute[1]] = ""
		}

		definition := pythonDefinition.FindStringSubmatch(strings.TrimSpace(line))
		if definition == nil {
			continue
		}

		name := "gdask." + definition[3]
		if definition[1] != "" {
			class = definition[1]
			name = class
		}

		found[name] = ""
		for _, parameter := range pythonParameter.FindAllStringSubmatch(definition[2]+definition[4], -1) {
			found[name+"("+parameter[1]+")"] = ""
		}
	}
	return found
}
