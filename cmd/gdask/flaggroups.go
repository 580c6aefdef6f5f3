package main

import (
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// groupAnnotation is the flag annotation that holds the flag's section title in help output.
const groupAnnotation = "gdask-group"

// keyAnnotation is the flag annotation that holds the configuration keys that the flag sets.
const keyAnnotation = "gdask-key"

// showKeys makes the help of each flag in f name its keys. See config.Sources for flagKeys.
func showKeys(f *pflag.FlagSet, flagKeys map[string]string) {
	for flag, keys := range flagKeys {
		_ = f.SetAnnotation(flag, keyAnnotation, strings.Fields(strings.TrimPrefix(keys, "!"))) // no command has all flags
	}
}

// addGroup adds flags that are listed under title in help output.
func addGroup(f *pflag.FlagSet, title string, add ...func(*pflag.FlagSet)) {
	group := pflag.NewFlagSet(title, pflag.ContinueOnError)
	for _, a := range add {
		a(group)
	}

	group.VisitAll(func(flag *pflag.Flag) {
		if flag.Annotations == nil {
			flag.Annotations = map[string][]string{}
		}
		flag.Annotations[groupAnnotation] = []string{title}
	})

	f.SortFlags = false // keep the groups in order
	f.AddFlagSet(group)
}

// flagGroups formats the help for f: ungrouped flags first, then each group in the order
// it was added.
func flagGroups(f *pflag.FlagSet) string {
	groups := map[string]*pflag.FlagSet{}
	titles := []string{"Flags"}
	f.SortFlags = false // make VisitAll use insertion order

	f.VisitAll(func(flag *pflag.Flag) {
		title := "Flags"
		if annotation := flag.Annotations[groupAnnotation]; len(annotation) > 0 {
			title = annotation[0]
		}

		if groups[title] == nil {
			groups[title] = pflag.NewFlagSet(title, pflag.ContinueOnError)
			if title != "Flags" {
				titles = append(titles, title)
			}
		}

		copied := *flag
		if keys := flag.Annotations[keyAnnotation]; len(keys) > 0 {
			copied.Usage += " [key: " + strings.Join(keys, ", ") + "]"
		}
		if flag.Value.Type() == "bool" {
			copied.Value = boolFlagValue{flag.Value}
		}
		if flag.DefValue == "0s" { // the usage text describes the default
			copied.DefValue = ""
		}

		groups[title].AddFlag(&copied)
	})

	var b strings.Builder
	for _, title := range titles {
		if g := groups[title]; g != nil && g.HasAvailableFlags() {
			b.WriteString("\n" + title + ":\n" + strings.TrimRight(g.FlagUsages(), " \n") + "\n")
		}
	}
	return strings.Trim(b.String(), "\n")
}

// boolFlagValue makes help show a boolean flag as --wait instead of --wait[=true|false].
type boolFlagValue struct{ pflag.Value }

func (boolFlagValue) Type() string { return "boolfunc" }

// addTemplateFunctions registers flagGroups with cobra, whose template functions are global.
var addTemplateFunctions = sync.OnceFunc(func() { cobra.AddTemplateFunc("flagGroups", flagGroups) })

// setHelp makes cmd's help list flags in groups.
func setHelp(cmd *cobra.Command) {
	addTemplateFunctions()
	t := cmd.UsageTemplate()
	t = strings.ReplaceAll(t, "Flags:\n{{.LocalFlags.FlagUsages | trimTrailingWhitespaces}}",
		"{{flagGroups .LocalFlags}}")
	t = strings.ReplaceAll(t, "Global Flags:\n{{.InheritedFlags.FlagUsages | trimTrailingWhitespaces}}",
		"Global {{flagGroups .InheritedFlags}}")
	cmd.SetUsageTemplate(t)
}
