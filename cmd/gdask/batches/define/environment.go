package define

import (
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
)

// workerVariable matches the variables that belong to gdask, to a shell, or to the job and
// devices of a process. A task must see the worker's values, if any.
var workerVariable = lazyregexp.New(`^(_?GDASK|DASK_DISTRIBUTED__COMM__TLS|SLURM|PBS|LSB|PMIX?|OMPI_COMM_WORLD|KUBERNETES_(SERVICE|PORT))_|` +
	`_VISIBLE_DEVICES$|^(DASK_INTERNAL_INHERIT_CONFIG|GPU_DEVICE_ORDINAL|ZE_AFFINITY_MASK|KUBERNETES_PORT|KRB5CCNAME|PWD|OLDPWD|SHLVL|_)$`)

// inherited returns the submitter's environment variables that tasks receive.
func inherited(environ []string) (encoded []byte) {
	for _, kv := range process.FullEnvironment(environ, nil) {
		name, _, _ := strings.Cut(kv, "=")
		if !process.IsLocalVariable(name) && !workerVariable().MatchString(name) {
			encoded = append(encoded, kv...)
			encoded = append(encoded, 0)
		}
	}
	return encoded
}
