package pages

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// commandOrder lists the commands of each group in the order users typically need them.
// Unlisted commands come last.
var commandOrder = strings.Fields(`run scheduler worker ssh
	submit batches wait output retry cancel
	status workers explain interrupt logs profile report dump scale adapt retire restart programs env stop
	plugin config version completion bench chaos`)

const commandsIntro = `Without a command, gdask starts a cluster on this machine. To see a command's section of this page, run it with ` + "`--help`" + `.
` + "`gdask help all`" + ` lists every command, and the flags of gdask itself.

Every command accepts ` + "`--config file`" + `, a YAML or JSON configuration file. It may be repeated, and later files take precedence.
Every command also accepts ` + "`--plugin-dir directory`" + `, which is searched for plugins first and may be repeated too.
Many flags also have a [configuration key](configuration-keys.md) and an environment variable.`

const completionIntro = "Print a shell completion script for commands, flags and names. SHELL is bash, zsh, fish or " +
	"powershell. Run `gdask completion SHELL --help` for instructions on loading it."

// Commands returns the command reference page.
func Commands(root *cobra.Command, exitCodes string) string {
	root.InitDefaultCompletionCmd()
	if completion, _, err := root.Find([]string{"completion"}); err == nil {
		completion.Use = "completion SHELL"
		completion.Short = "Print a shell completion script"
		completion.Long = completionIntro
	}

	c := commandsPage{page: newPage("Command reference"), root: root, shared: sharedFlags(root)}
	c.paragraph(commandsIntro)
	if submit, _, err := root.Find([]string{"submit"}); err == nil {
		c.submit = submit
	}

	commands := slices.DeleteFunc(root.Commands(), func(c *cobra.Command) bool {
		return !c.IsAvailableCommand() || c.Name() == "help"
	})
	slices.SortStableFunc(commands, func(a, b *cobra.Command) int { return cmp.Compare(commandRank(a), commandRank(b)) })

	groups := root.Groups()
	c.table(commands, groups)
	c.command(root, false)

	for _, g := range append(groups, &cobra.Group{Title: "Other commands:"}) {
		c.heading(2, strings.TrimSuffix(g.Title, ":"))
		if g.ID == "operate" {
			c.sharedFlags()
		}

		for _, command := range commands {
			if command.GroupID == g.ID {
				for _, s := range withSubcommands(command) {
					c.command(s, g.ID == "operate")
				}
			}
		}
	}

	c.heading(2, "Exit codes")
	c.text(exitCodes)
	return c.String()
}

func commandRank(c *cobra.Command) int {
	if i := slices.Index(commandOrder, c.Name()); i >= 0 {
		return i
	}
	return len(commandOrder)
}

type commandsPage struct {
	*page
	root   *cobra.Command
	submit *cobra.Command
	shared []*pflag.Flag // flags common to the commands that operate a cluster
}

// table lists the commands with links to their sections.
func (c commandsPage) table(commands []*cobra.Command, groups []*cobra.Group) {
	c.WriteString("\n| Command | Description |\n| --- | --- |\n")
	row := func(command *cobra.Command, text string) {
		c.WriteString("| " + link(command) + " | " + text + " |\n")
	}
	row(c.root, "Start a cluster on this machine")

	for _, g := range append(groups, &cobra.Group{}) {
		for _, command := range commands {
			if command.GroupID != g.ID {
				continue
			}
			for _, s := range withSubcommands(command) {
				row(s, s.Short)
			}
		}
	}
}

// withSubcommands returns command and its subcommands. A command that only groups
// subcommands is omitted.
func withSubcommands(command *cobra.Command) (all []*cobra.Command) {
	if command.Name() == "completion" { // skip the per-shell subcommands
		return []*cobra.Command{command}
	}

	for _, c := range command.Commands() {
		if c.IsAvailableCommand() {
			all = append(all, c)
		}
	}

	if len(all) == 0 || command.Long != "" {
		all = append([]*cobra.Command{command}, all...)
	}
	return all
}

// command adds a command's section. If the command operates a cluster, the shared flags
// are implied, and only missing ones are noted.
func (c commandsPage) command(command *cobra.Command, operates bool) {
	c.heading(3, command.CommandPath())
	c.block("text", command.UseLine())
	c.text(cmp.Or(command.Long, sentence(command.Short)))

	if command.Example != "" {
		c.block("text", unindent(command.Example))
	}

	// Many flags are already described elsewhere: under submit for a batch command, and under gdask itself for the others.
	model := c.root
	if c.submit != nil && command != c.submit && command.GroupID == c.submit.GroupID {
		model = c.submit
	}

	var specific, repeated []*pflag.Flag
	flags := command.LocalFlags()
	flags.SortFlags = false

	flags.VisitAll(func(f *pflag.Flag) {
		switch {
		case f.Hidden || f.Deprecated != "" || f.Name == "help" || f.Name == "version" || c.root.PersistentFlags().Lookup(f.Name) != nil:
		case command != model && sameFlag(f, model.LocalFlags().Lookup(f.Name)):
			repeated = append(repeated, f)
		case operates && slices.ContainsFunc(c.shared, func(s *pflag.Flag) bool { return sameFlag(f, s) }):
		default:
			specific = append(specific, f)
		}
	})

	c.flags(specific)
	if command.Name() == "run" {
		c.paragraph("This command also accepts all [`gdask`](#gdask) flags.")
	} else if len(repeated) > 0 {
		c.paragraph("Flags shared with " + link(model) + ": " + names(repeated) + ".")
	}

	missing := slices.DeleteFunc(slices.Clone(c.shared), func(f *pflag.Flag) bool { return flags.Lookup(f.Name) != nil })
	if operates && len(missing) > 0 {
		c.paragraph("This command does not accept " + names(missing) + ".")
	}
}

func link(command *cobra.Command) string {
	return "[" + code(command.CommandPath()) + "](#" + anchor(command.CommandPath()) + ")"
}

func names(flags []*pflag.Flag) string {
	var all []string
	for _, f := range flags {
		all = append(all, code("--"+f.Name))
	}
	return strings.Join(all, ", ")
}

// flags lists flags by group.
func (c commandsPage) flags(all []*pflag.Flag) {
	title := ""
	for i, f := range all {
		group := strings.Join(f.Annotations["gdask-group"], "")
		if group != title && group != "" {
			c.paragraph("**" + group + "**")
		}
		if group != title || i == 0 {
			c.WriteString("\n")
		}

		title = group
		c.item(flagText(f))
	}
}

func flagText(f *pflag.Flag) string {
	value, usage := pflag.UnquoteUsage(f)
	name := "--" + f.Name
	if f.Value.Type() != "bool" && value != "" {
		name += " " + value
	}

	text := code(name)
	if f.Shorthand != "" {
		text = code("-"+f.Shorthand) + ", " + text
	}

	if !strings.Contains(usage, "(default") && !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
		usage += " (default " + strings.Trim(f.DefValue, "[]") + ")"
	}
	return text + ": " + withCode(usage, nil)
}

func sameFlag(f, other *pflag.Flag) bool {
	return other != nil && f.Name == other.Name && f.Usage == other.Usage
}

const sharedFlagsIntro = "Select a cluster"

// sharedFlags returns the flags common to most commands that operate a cluster.
func sharedFlags(root *cobra.Command) (shared []*pflag.Flag) {
	stop, _, err := root.Find([]string{"stop"}) // stop has only the shared flags
	if err != nil {
		return nil
	}

	stop.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" {
			shared = append(shared, f)
		}
	})
	return shared
}

func (c commandsPage) sharedFlags() {
	c.heading(3, sharedFlagsIntro)
	c.paragraph("If only one cluster is running on the machine, these commands find it automatically. Otherwise, pass its " +
		"address or name as the first argument, or set `GDASK_SCHEDULER_ADDRESS`. They share these flags:")
	c.flags(c.shared)
}

// text adds help text as paragraphs, keeping indented lines as code blocks.
func (c commandsPage) text(help string) {
	for part := range strings.SplitSeq(strings.Trim(help, "\n"), "\n\n") {
		if strings.HasPrefix(part, "  ") {
			c.block("text", unindent(part))
		} else {
			c.paragraph(withCode(part, nil))
		}
	}
}

func unindent(text string) string {
	return strings.ReplaceAll("\n"+text, "\n  ", "\n")
}
