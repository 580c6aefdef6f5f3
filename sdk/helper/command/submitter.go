package command

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/processlimits"
)

// A Submitter is the context of the process that submitted a batch. It is encoded in wire.BatchItem.Environment.
type Submitter struct {
	Variables map[string]string // valid anywhere
	Session   map[string]string // valid only in the same job, and on Host or that job's other nodes
	Host      string            // "" if the submitter's release recorded only Variables
	Limits    processlimits.Limits
}

var (
	// ownVariable matches the variables that belong to gdask or to one shell.
	ownVariable = lazyregexp.New(`^(_?GDASK|DASK_DISTRIBUTED__COMM__TLS)_|` +
		`^(DASK_INTERNAL_INHERIT_CONFIG|SLURM_JWT|PWD|OLDPWD|SHLVL|_)$`)

	// jobVariable matches the variables that describe the job or machine of a process.
	jobVariable = lazyregexp.New(`^(SLURMD?|PBS|LSB|PMIX?|OMPI_COMM_WORLD|KUBERNETES_(SERVICE|PORT))_|` +
		`^(KUBERNETES_PORT|KRB5CCNAME|HOSTNAME|TMPDIR)$`)
)

func isDeviceVariable(name string) bool {
	return strings.HasSuffix(name, "_VISIBLE_DEVICES") || name == "GPU_DEVICE_ORDINAL" || name == "ZE_AFFINITY_MASK"
}

// EncodeSubmitter returns the context of this process, whose environment is environ. Everything but
// Submitter.Variables has the form =KIND=NAME=VALUE, which workers that do not know the kind skip.
func EncodeSubmitter(environ []string) (encoded []byte) {
	variables := toMap(environ)
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if ownVariable().MatchString(name) {
			continue
		}

		if process.IsLocalVariable(name) || jobVariable().MatchString(name) || isDeviceVariable(name) {
			encoded = append(encoded, "=session="...)
		}
		encoded = fmt.Appendf(encoded, "%s=%s\x00", name, variables[name])
	}

	limits := processlimits.Current()
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		encoded = fmt.Appendf(encoded, "=limit=%s=%d\x00", name, limits[name])
	}
	return fmt.Appendf(encoded, "=host=name=%s\x00", hostname())
}

// ParseSubmitter decodes the result of [EncodeSubmitter].
func ParseSubmitter(encoded []byte) Submitter {
	entries := strings.Split(string(encoded), "\x00")
	s := Submitter{Variables: toMap(entries), Session: map[string]string{}, Limits: processlimits.Limits{}}
	for _, entry := range entries {
		parts := strings.SplitN(entry, "=", 4)
		if len(parts) < 4 || parts[0] != "" {
			continue
		}

		switch name, value := parts[2], parts[3]; parts[1] {
		case "session":
			s.Session[name] = value
		case "limit":
			s.Limits[name], _ = strconv.ParseInt(value, 10, 64)
		case "host":
			s.Host = value
		}
	}
	return s
}

// SubmittedVariable returns one variable of the result of [EncodeSubmitter], or "". It is much faster than [ParseSubmitter].
func SubmittedVariable(encoded []byte, name string) string {
	for _, start := range []string{"=session=" + name + "=", name + "="} {
		rest, found := bytes.CutPrefix(encoded, []byte(start))
		if !found {
			_, rest, found = bytes.Cut(encoded, []byte("\x00"+start))
		}
		if found {
			value, _, _ := bytes.Cut(rest, []byte{0})
			return string(value)
		}
	}
	return ""
}

// sharesSession reports whether the submitter ran on this host, and in the same job as a worker, if any.
func (s Submitter) sharesSession(worker map[string]string) bool {
	differs := func(name string) bool { return s.Session[name] != worker[name] }
	return s.Host == hostname() && !slices.ContainsFunc([]string{"SLURM_JOB_ID", "PBS_JOBID", "LSB_JOBID"}, differs)
}

func hostname() string {
	name, _ := os.Hostname()
	return cmp.Or(name, "localhost")
}

func toMap(environ []string) map[string]string {
	variables := make(map[string]string, len(environ))
	for _, entry := range environ {
		if name, value, ok := strings.Cut(entry, "="); ok && name != "" {
			variables[name] = value
		}
	}
	return variables
}
