package slurm

import (
	"strings"
	"unicode"
)

// A Directive is an option in the #SBATCH lines of a script.
type Directive struct{ Name, Value string } // the name is the long one, if it is known

// ParseHeader returns the directives before a script's first command, where sbatch stops reading them.
func ParseHeader(script string) (all []Directive) {
	for line := range strings.Lines(script) {
		if text := strings.TrimSpace(line); text != "" && text[0] != '#' {
			break
		}

		rest, ok := strings.CutPrefix(line, "#SBATCH")
		if !ok {
			continue
		}

		for words := splitDirective(rest); len(words) > 0; {
			word, value := words[0], ""
			words = words[1:]
			if len(words) > 0 && !strings.HasPrefix(words[0], "-") {
				value = words[0]
			}

			options, usesValue := parseWord(word, value)
			if usesValue {
				words = words[1:]
			}
			for _, o := range options {
				all = append(all, Directive{Name: o.name, Value: o.value})
			}
		}
	}
	return all
}

// splitDirective splits a line into words. sbatch knows quotes, backslashes and comments, but expands nothing.
func splitDirective(line string) (words []string) {
	var word []rune
	var quote rune
	isEscaped := false
	for _, c := range strings.TrimSuffix(line, "\n") + "\n" {
		switch {
		case isEscaped && c != '\n':
			isEscaped = false
			word = append(word, c)
			continue
		case c == '\\':
			isEscaped = true
		case c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case c != '\n' && (quote != 0 || (c != '#' && !unicode.IsSpace(c))):
			word = append(word, c)
		case word != nil:
			words = append(words, string(word))
			word = nil
		}

		if c == '#' && quote == 0 {
			break
		}
	}
	return words
}

// Mebibytes returns the value of a memory option, or 0 if it is invalid.
func (d Directive) Mebibytes() int { return parseMebibytes(d.Value) }

// optionVariables are the environment variables with which sbatch overrides a script's options, without their prefix SBATCH_.
var optionVariables = map[string]string{
	"account": "ACCOUNT", "array": "ARRAY_INX", "clusters": "CLUSTERS", "constraint": "CONSTRAINT", "error": "ERROR",
	"export": "EXPORT", "gpus": "GPUS", "gpus-per-node": "GPUS_PER_NODE", "gpus-per-task": "GPUS_PER_TASK", "gres": "GRES",
	"gres-flags": "GRES_FLAGS", "hint": "HINT", "input": "INPUT", "job-name": "JOB_NAME", "mem": "MEM_PER_NODE",
	"mem-per-cpu": "MEM_PER_CPU", "open-mode": "OPEN_MODE", "output": "OUTPUT", "partition": "PARTITION", "qos": "QOS",
	"reservation": "RESERVATION", "threads-per-core": "THREADS_PER_CORE", "time": "TIMELIMIT", "wckey": "WCKEY",
}

// ScriptOptions returns the options that sbatch takes from a script and from SBATCH_* variables, by their long names.
// The variables take precedence, except that the script decides whether memory is per node or per CPU.
func ScriptOptions(script string, environ []string) map[string]string {
	options := map[string]string{}
	for _, d := range ParseHeader(script) {
		options[d.Name] = d.Value
	}

	excluded := map[string]bool{"mem": options["mem-per-cpu"] != "", "mem-per-cpu": options["mem"] != ""}
	for name, variable := range optionVariables {
		if value := lookup(environ, "SBATCH_"+variable); value != "" && !excluded[name] {
			options[name] = value
		}
	}
	return options
}
