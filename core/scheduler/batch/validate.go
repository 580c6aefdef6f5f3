package batch

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

const (
	maxNameLength = 100
	maxRetries    = 10_000

	// maxSpec limits the spec and the environment, which are sent with every task.
	maxSpec = 64 << 20
)

// validName leaves out the length, since a counted repetition of Unicode classes compiles to megabytes.
var validName = lazyregexp.New(`^[\pL\pN_][\pL\pN_.+@=-]*$`)

// CheckName returns an error unless name can name a batch.
func CheckName(name string) error {
	tooLong := utf8.RuneCountInString(name) > maxNameLength
	if tooLong || !validName().MatchString(name) || strings.Trim(name, "0123456789") == "" {
		return fmt.Errorf("invalid batch name %q: use up to %d letters, digits and the characters _.+@=-, "+
			"starting with a letter, digit or underscore, and not only digits", name, maxNameLength)
	}
	return nil
}

func (r *SubmitRequest) check() error {
	if r.Name != "" {
		if err := CheckName(r.Name); err != nil {
			return err
		}
	}

	if r.Runtime == "" || r.Runtime == runtimes.Go || r.Runtime == runtimes.Python {
		return fmt.Errorf("runtime %q cannot run batches; use command, or a runtime that a worker class defines",
			r.Runtime)
	}

	if r.ID == "" {
		return errors.New("invalid request: a batch needs an ID")
	}
	return cmp.Or(checkSpec(r.Spec, r.Environment), CheckOptions(&r.Options))
}

func checkSpec(spec, environment []byte) error {
	if size := len(spec) + len(environment); size > maxSpec {
		return fmt.Errorf("the command and its environment take %d bytes, and the limit is %d; pass large inputs as files",
			size, maxSpec)
	}

	// An invalid spec would break the workers' streams.
	if rest, err := msgp.Skip(spec); err != nil || len(rest) > 0 {
		return errors.New("invalid request: a batch needs one msgpack value as its spec")
	}
	return nil
}

// CheckOptions returns an error if a scheduler would refuse o.
func CheckOptions(o *Options) error {
	for name, amount := range o.Resources {
		if !(amount > 0) || math.IsInf(amount, 0) {
			return fmt.Errorf("--resources: %s is %v; use a positive number", name, amount)
		}
	}

	switch {
	case min(o.Threads, o.Limit, o.Retries, o.MaxFailures) < 0 || o.Memory < 0 || o.TimeLimit < 0:
		return errors.New("--threads, --memory, --time-limit, --limit, --retries and --max-failures must not be negative")
	case o.Retries > maxRetries:
		return fmt.Errorf("--retries is %d, and the limit is %d", o.Retries, maxRetries)
	}
	return nil
}

// FunctionPrefix starts the key of an exported Bash function in SubmitRequest.Scripts.
const FunctionPrefix = "the function "

// checkSame returns an error unless r may resume or replace b.
func (b *batch) checkSame(r *SubmitRequest, items *ItemList) error {
	differences := b.changedParts(r)
	if b.retryCommand() != "" && !r.Rerun && !slices.Contains(differences, "directory") {
		if !b.succeeded() || slices.Contains(differences, "command") || !sameItems(b.Items, r.Items) {
			return fmt.Errorf("%w; to run all items again, add --rerun", b.legacyRefusal())
		}
		return nil
	}

	for _, name := range r.ArraySize {
		before, now := specVariable(b.Spec, name).Text(), specVariable(r.Spec, name).Text()
		if before != now {
			differences = append(differences, fmt.Sprintf("%s, which the command uses (%s then, %s now)", name, before, now))
		}
	}

	// Only a job script is stored. Tasks read the others as they start, so a retry needs no command to run their new text.
	correction := " -- COMMAND"
	edited := b.editedScripts(r)
	if slices.Contains(edited, b.jobScript) {
		correction = " -- " + r.Command
	} else if len(differences) == 0 && len(edited) > 0 {
		correction = ""
	}
	for _, path := range edited {
		differences = append(differences, "the text of "+path)
		if strings.HasPrefix(path, FunctionPrefix) && correction == "" {
			correction = " --current-env"
		}
	}

	if !r.ByItem && !sameItems(b.Items, r.Items) {
		differences = append(differences, "items"+b.items.firstDifference(r.Items))
	} else if !items.isSameKind(b.items) {
		differences = append(differences, "kind of items")
	}

	problem := fmt.Sprintf("batch %d is already named %s, and differs in: %s; choose another --name",
		b.Number, b.Name, strings.Join(differences, ", "))
	switch {
	case slices.Contains(differences, "directory") && b.Directory != r.Directory:
		return fmt.Errorf("%s, since that batch belongs to %s, or remove it with `gdask delete %s`",
			problem, cmp.Or(b.Directory, "another directory"), b.Name)
	case len(differences) > 0 && !r.Rerun && b.succeeded():
		return fmt.Errorf("%s, or run all items again with --rerun or `gdask retry %s --all%s`", problem, b.Name, correction)
	case len(differences) > 0 && !r.Rerun:
		return fmt.Errorf("%s, add --rerun to run all items again, or correct only the unfinished and failed tasks "+
			"with `gdask retry %s%s`", problem, b.Name, correction)
	}
	return nil
}

// changedParts returns the parts of the identity in which r differs from b.
func (b *batch) changedParts(r *SubmitRequest) []string {
	parts := slices.Concat(slices.Collect(maps.Keys(b.Identity)), slices.Collect(maps.Keys(r.Identity)))
	slices.Sort(parts)

	return slices.DeleteFunc(slices.Compact(parts), func(part string) bool {
		alias, hasAlias := r.IdentityAliases[part]
		isAlias := hasAlias && b.Identity[part] == alias && programOf(b.Spec) == programOf(r.Spec)
		return b.Identity[part] == r.Identity[part] || isAlias
	})
}

// editedScripts leaves out the files that exist only now, since the batch itself may have written them.
func (b *batch) editedScripts(r *SubmitRequest) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.Scripts)), func(path string) bool {
		return r.Scripts[path] == "" || r.Scripts[path] == b.Scripts[path]
	})
}

func sameItems(a, b Items) bool {
	return a.Columns == b.Columns && bytes.Equal(a.Rows, b.Rows) && slices.Equal(a.Ranges, b.Ranges)
}

// firstDifference describes how other items differ from l, in parentheses.
func (l *ItemList) firstDifference(items Items) string {
	other, err := ListItems(items)
	switch {
	case err != nil:
	case other.Count != l.Count:
		return fmt.Sprintf(" (%d then, %d now)", l.Count, other.Count)
	default:
		for index := 1; index <= min(l.Count, 1_000_000); index++ {
			then, now := l.Row(index), other.Row(index)
			if !slices.Equal(then, now) {
				return fmt.Sprintf(" (item %d was %.100q, and is now %.100q)",
					index, strings.Join(then, ","), strings.Join(now, ","))
			}
		}
	}

	return ""
}
