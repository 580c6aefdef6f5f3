package command

import (
	"encoding/json"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/processlimits"
)

// OriginEnv holds an encoded [Origin], in a job's environment and then in its worker's start options.
const OriginEnv = "GDASK_JOB_ORIGIN"

// An Origin tells a worker what it merely inherited from the cluster process, which batches must not see.
// The rest was added by its job, prologue, configuration or class, and overrides the submitter's context.
type Origin struct {
	Kind       OriginKind           `json:"kind,omitempty"`
	IsStep     bool                 `json:"step,omitempty"` // its job is the one that the cluster runs in
	Inherited  Fingerprint          `json:"inherited,omitempty"`
	Limits     processlimits.Limits `json:"limits,omitempty"`     // of the process that submitted the job
	Configured []string             `json:"configured,omitempty"` // variables that the configuration sets
	Defaults   map[string]string    `json:"defaults,omitempty"`   // configured, but the submitter's take precedence
}

// OriginKind says where a worker's initial environment comes from.
type OriginKind string

// The kinds of [Origin].
const (
	FromOperator OriginKind = ""        // a login or service; its variables are defaults for batches
	FromCluster  OriginKind = "cluster" // the cluster's process, on the same host
	FromJob      OriginKind = "job"     // a batch system, which copied it from the cluster's process
	FromImage    OriginKind = "image"   // a container image, so nothing is inherited
)

// ParseOrigin decodes the result of [Origin.Encode]. For anything else, it returns the zero value.
func ParseOrigin(text string) (o Origin) {
	_ = json.Unmarshal([]byte(text), &o)
	return o
}

// Encode returns the value for [OriginEnv].
func (o Origin) Encode() string {
	text, _ := json.Marshal(o) // the type is valid
	return string(text)
}

// AddTo returns a copy of variables that includes [OriginEnv].
func (o Origin) AddTo(variables map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, variables)
	all[OriginEnv] = o.Encode()
	return all
}

// A Fingerprint has a checksum for each variable of an environment, or for each element of a search path.
// The values themselves would not fit in one variable.
type Fingerprint map[string][]uint32

// NewFingerprint returns the fingerprint of environ.
func NewFingerprint(environ []string) Fingerprint {
	f := Fingerprint{}
	for name, value := range toMap(process.FullEnvironment(environ, nil)) {
		if !ownVariable().MatchString(name) {
			f[name] = checksums(name, value)
		}
	}
	return f
}

// Has reports whether the environment had the variable with this value.
func (f Fingerprint) Has(name, value string) bool {
	if strings.HasPrefix(name, "BASH_FUNC_") { // a job's shell reformats functions
		return f[name] != nil
	}
	return slices.Equal(f[name], checksums(name, value))
}

// searchPath matches the names of lists that are separated by colons. Names such as MODEL_PATH usually hold one file.
var searchPath = lazyregexp.New(`^[A-Z]*PATH$|(LIBRARY|INCLUDE|PKG_CONFIG|PREFIX|PLUGIN)_PATH$|` +
	`^(XDG_\w+_DIRS|LD_PRELOAD|PERL5LIB|R_LIBS\w*|LOADEDMODULES|_LMFILES_)$`)

func checksums(name, value string) (sums []uint32) {
	if !strings.Contains(value, ":") || !searchPath().MatchString(name) {
		return []uint32{checksum(value)}
	}

	for element := range strings.SplitSeq(value, ":") {
		sums = append(sums, checksum(element))
	}
	return sums
}

func checksum(text string) uint32 { return crc32.ChecksumIEEE([]byte(text)) }

// variables returns the submitter's variables, with the changes that turned the inherited ones into the worker's.
func (o Origin) variables(s Submitter, worker map[string]string) map[string]string {
	all := maps.Clone(s.Variables)
	inJob := worker["SLURM_JOB_ID"] != "" && worker["SLURM_JOB_ID"] == s.Session["SLURM_JOB_ID"]
	inSession := (o.Kind == FromCluster && s.sharesSession(worker)) || (o.IsStep && inJob)
	if inSession {
		maps.Copy(all, s.Session)
	}

	for name := range o.Inherited {
		if _, kept := worker[name]; !kept {
			delete(all, name)
		}
	}

	// The index of the worker's job is the task's only if that job has submitted the batch, or resumes it.
	sharesIndex := s.Session["SLURM_ARRAY_TASK_ID"] != "" && (inJob || o.IsStep || o.Kind == FromCluster)

	for name, value := range worker {
		_, submitted := all[name]
		fallback, hasDefault := o.Defaults[name]

		switch {
		case ownVariable().MatchString(name), strings.HasPrefix(name, "SLURM_ARRAY_") && !sharesIndex:
		case slices.Contains(o.Configured, name):
			all[name] = value
		case hasDefault && value == fallback:
		case !o.Inherited.Has(name, value):
			all[name] = o.replay(name, value, all[name])
		case !submitted && !inSession && o.passesOn(name, worker):
			all[name] = value
		case !submitted && o.IsStep && name == "TMPDIR": // Slurm gives every step one
			all[name] = value
		}
	}
	return all
}

// passesOn reports whether tasks outside their submitter's session get a variable that the worker inherited.
func (o Origin) passesOn(name string, worker map[string]string) bool {
	if isDeviceVariable(name) { // Slurm may have allocated the same numbers that the job inherited
		return o.Kind != FromJob || worker["SLURM_JOB_GPUS"] != ""
	}
	return o.Kind == FromOperator || jobVariable().MatchString(name)
}

// replay returns a task's value for a variable that the job has changed. If the job edited a search path, the same
// elements are added to the submitter's, or removed from it.
func (o Origin) replay(name, value, submitted string) string {
	if o.Kind == FromImage || !searchPath().MatchString(name) || o.Inherited.Has(name, submitted) {
		return value
	}

	// Match from the end, so that an element that was moved or copied to the front counts as added.
	elements := strings.Split(value, ":")
	inherited := o.Inherited[name]
	unmatched := inherited
	var front, back []string
	for _, element := range slices.Backward(elements) {
		i := len(unmatched) - 1
		for i >= 0 && unmatched[i] != checksum(element) {
			i--
		}

		switch {
		case i >= 0:
			unmatched = unmatched[:i]
		case inherited != nil && len(unmatched) == len(inherited):
			back = slices.Insert(back, 0, element)
		default:
			front = slices.Insert(front, 0, element)
		}
	}

	if len(back) == len(elements) || (inherited == nil && submitted == "") { // replaced, or nothing to merge
		return value
	}

	kept := slices.DeleteFunc(strings.Split(submitted, ":"), func(element string) bool {
		return slices.Contains(inherited, checksum(element)) && !slices.Contains(elements, element)
	})
	merged := slices.DeleteFunc(slices.Concat(front, kept, back), func(element string) bool { return element == "" })
	return strings.Join(merged, ":")
}

// limits returns the submitter's limits that apply on this worker.
func (o Origin) limits(s Submitter) processlimits.Limits {
	own := processlimits.Current()
	isLocal := o.Kind == FromCluster && s.Host == hostname()

	limits := maps.Clone(s.Limits)
	maps.DeleteFunc(limits, func(name string, _ int64) bool {
		switch {
		case isLocal || name == processlimits.Nice:
			return false
		case strings.HasPrefix(name, processlimits.Hard): // as with sbatch
			return true
		case o.Kind == FromJob: // the prologue or the site has chosen another value
			return o.Limits[name] != own[name]
		default: // their defaults depend on the machine's memory
			return s.Host != hostname() && (name == "nproc" || name == "memlock")
		}
	})
	return limits
}
