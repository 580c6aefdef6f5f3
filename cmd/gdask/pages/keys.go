package pages

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// keyGroup is a section of the key reference.
type keyGroup struct {
	title, text string

	// keys lists the section's keys in page order. A mapping stands for all keys under
	// it. Each key appears in the first group that matches.
	keys string
}

// keyGroups lists the sections, most commonly needed first.
var keyGroups = []keyGroup{
	{"Worker count, class and size", "",
		`cluster.n-workers cluster.threads-per-worker cluster.memory-limit worker-class worker-config worker-secrets
		cluster.runtimes cluster.processes cluster.manager distributed.worker.resources cluster.name
		cluster.send cluster.local-directory temporary-directory distributed.worker.lifetime`},
	{"Adaptive scaling", "See [Start and scale a cluster](../operate/clusters.md).",
		`cluster.adapt.minimum cluster.adapt.maximum cluster.adapt.minimum-cores cluster.adapt.maximum-cores
		cluster.adapt.minimum-memory cluster.adapt.maximum-memory cluster.adapt.target-duration
		cluster.adapt.interval cluster.adapt.wait-count cluster.adapt distributed.adaptive`},
	{"Worker pools", "NAME is a pool name of your choice. `pools.NAME.adapt` accepts the same keys as `cluster.adapt`.",
		`pools.NAME.n-workers pools.NAME.threads-per-worker pools.NAME.memory-limit pools.NAME.worker-class
		pools.NAME.resources pools.NAME.adapt pools`},
	{"Memory and spilling", "See [Manage worker memory](../use/memory.md).",
		`distributed.worker.memory.target distributed.worker.memory.spill distributed.worker.memory.pause
		distributed.worker.memory.terminate distributed.worker.memory.max-spill
		distributed.worker.memory.spill-compression distributed.worker.memory cluster.shared-memory
		distributed.worker.transfer distributed.worker.connections`},
	{"Addresses and protocols", "",
		`cluster.host cluster.interface cluster.scheduler-port cluster.contact-address protocol distributed.comm.default-scheme
		distributed.comm.timeouts websocket-headers`},
	{"Authentication and encryption", "See [Secure a cluster](../operate/security.md).",
		`token token-file allow-unauthenticated security distributed.comm.tls.ca-file distributed.comm.tls.scheduler
		distributed.comm.tls.worker distributed.comm.tls.client distributed.comm
		distributed.scheduler.blocked-handlers distributed.worker.blocked-handlers
		distributed.nanny.blocked-handlers`},
	{"Dashboard", "",
		`cluster.dashboard-address cluster.worker-dashboard-address distributed.scheduler.http distributed.dashboard
		cluster.dashboard-hosts cluster.dashboard-frame-origins cluster.dashboard-allow-other-users distributed.scheduler.dashboard`},
	{"Logs, traces and profiles", "See [Monitor and inspect a cluster](../operate/operating.md).",
		`log-level log-format log-file scheduler.otlp-endpoint plugins.hide-output distributed.admin
		distributed.diagnostics distributed.worker.profile scheduler.dump-directory`},
	{"Task scheduling", "",
		`distributed.scheduler.worker-saturation scheduler.unsatisfiable scheduler.unsupported-tasks distributed.scheduler.no-workers-timeout
		distributed.scheduler.work-stealing distributed.scheduler.work-stealing-interval
		distributed.scheduler.default-task-durations distributed.scheduler.unknown-task-duration
		distributed.scheduler.default-data-size distributed.scheduler.bandwidth
		distributed.scheduler.active-memory-manager`},
	{"Failures, restarts and idle clusters",
		"See [Handle errors](../use/failures.md) and [Restart and upgrade a scheduler](../operate/restarts.md).",
		`distributed.scheduler.allowed-failures distributed.scheduler.worker-ttl cluster.death-timeout
		scheduler.worker-grace scheduler.client-grace scheduler.interrupt-grace scheduler.replace-after-interrupt
		scheduler.state-directory scheduler.journal scheduler.journal-name
		scheduler.start-empty scheduler.batch-directory
		distributed.scheduler.idle-timeout scheduler.watchdog
		distributed.scheduler.locks distributed.scheduler.events-cleanup-delay distributed.scheduler.validate`},
	{"Preloads and environment variables", "",
		`distributed.worker.preload distributed.worker.preload-argv distributed.scheduler.preload
		distributed.scheduler.preload-argv distributed.nanny`},
	{"Client programs", "Workers run your program's functions in a copy of the program.", "programs"},
	{"Batches", "See [Run commands in batches](../start/batches.md).", "submit"},
	{"SSH", "For `cluster.manager: ssh`. See [Run workers on other machines](../operate/other-machines.md#ssh).",
		"plugins.cluster.ssh.config.hosts plugins.cluster.ssh"},
	{"Slurm", "For `cluster.manager: slurm` and `slurm-allocation`. See [Run workers on other machines](../operate/other-machines.md#slurm).",
		"plugins.cluster.slurm plugins.cluster.slurm-allocation"},
	{"Kubernetes", "For `cluster.manager: kubernetes`. See [Run gdask on Kubernetes](../operate/kubernetes.md).",
		"plugins.cluster.kubernetes.config.image plugins.cluster.kubernetes"},
	{"Admission", "See [Write an admission plugin](../plugins/write-an-admission-plugin.md).", "admission plugins.admission"},
	{"Plugins",
		"KIND is `worker`, `comm`, `cluster` or `admission`, and NAME is the plugin's name. See [Install and manage plugins](../plugins/plugins.md).",
		`plugins.dirs plugins.KIND.NAME.config plugins.KIND.NAME.config-file plugins.KIND.NAME.version
		plugins.KIND.NAME.checksum plugins.KIND plugins`},
	{"Deprecated keys", "These keys still work, but print a warning that names the replacement.",
		"cluster.dashboard cluster.diagnostics-port cluster.ip cluster.start"},
}

const keysIntro = `See [Configure gdask](../operate/configuration.md) for where to set keys and how to write values. Each entry below lists a key's
description, type, default, flag and environment variable. ` + "`gdask config print`" + ` prints the current value of every key on your machine,
and ` + "`gdask config schema`" + ` prints a JSON Schema for editors.

The keys under ` + "`distributed`" + ` and the ` + "`temporary-directory`" + ` key come from Dask. They are also read from Dask's configuration files,
and from environment variables that start with ` + "`DASK_`" + `
instead of ` + "`GDASK_`" + `.`

// Keys returns the configuration key reference page. flags maps each flag to the keys
// that it sets.
func Keys(all []config.Description, flags map[string]string) (string, error) {
	p := newPage("Configuration reference")
	flagOf := flagsByKey(flags)
	p.paragraph(keysIntro)

	var sections []string
	for _, g := range keyGroups {
		sections = append(sections, "["+g.title+"](#"+anchor(g.title)+")")
	}
	p.paragraph("Sections: " + strings.Join(sections, " · "))

	keys := deduplicate(all)
	known := map[string]bool{}
	for _, k := range all {
		known[k.Name] = true
	}

	for _, g := range keyGroups {
		p.heading(2, g.title)
		if g.text != "" {
			p.paragraph(g.text)
		}

		p.WriteString("\n")

		for prefix := range strings.FieldsSeq(g.keys) {
			found := 0
			for _, k := range keys {
				if k.Name == prefix || strings.HasPrefix(k.Name, prefix+".") {
					p.key(k, flagOf[k.Name], known)
					found++
				}
			}

			if found == 0 {
				return "", fmt.Errorf("unknown key %s in section %q; remove it from keyGroups", prefix, g.title)
			}

			keys = slices.DeleteFunc(keys, func(k config.Description) bool {
				return k.Name == prefix || strings.HasPrefix(k.Name, prefix+".")
			})
		}
	}

	if len(keys) > 0 {
		return "", fmt.Errorf("key %s has no section; add it to keyGroups", keys[0].Name)
	}

	return p.String(), nil
}

// key adds the entry for a key.
func (p *page) key(k config.Description, flag string, known map[string]bool) {
	facts := []string{k.Type}
	if k.Default != "" {
		facts = append(facts, "default "+code(k.Default))
	}
	if other, ok := strings.CutPrefix(k.Default, "same as "); ok {
		facts[1] = "default: same as " + code(other)
	}
	if flag != "" {
		facts = append(facts, code("--"+flag))
	}

	variable := "GDASK_" + strings.ToUpper(strings.NewReplacer(".", "__", "-", "_").Replace(k.Name))
	p.item("**"+code(k.Name)+"**: "+withCode(k.Meaning, known), strings.Join(append(facts, code(variable)), " · "))
}

// codePattern matches possible key names and other literals that users type.
var codePattern = lazyregexp.New(`""|--[a-z-]+(?:=-{0,2}[a-z0-9:]+)*|G?DASK_[A-Z_]+|[a-z][a-z-]*(?:\.[a-z-]+)+|[a-z]+-[a-z-]+`)

// withCode formats key names and other literals in text as code, leaving existing code
// spans unchanged.
func withCode(text string, known map[string]bool) string {
	parts := strings.Split(text, "`")
	for i := 0; i < len(parts); i += 2 {
		parts[i] = codePattern().ReplaceAllStringFunc(parts[i], func(found string) string {
			if known[found] || found[0] == '-' || found == strings.ToUpper(found) {
				return code(found)
			}
			return found
		})
	}
	return strings.Join(parts, "`")
}

// flagsByKey returns the flag that sets each key.
func flagsByKey(flags map[string]string) map[string]string {
	byKey := map[string]string{}
	for _, flag := range slices.Sorted(maps.Keys(flags)) {
		for key := range strings.FieldsSeq(flags[flag]) {
			byKey[key] = cmp.Or(byKey[key], flag)
		}
	}
	return byKey
}

// deduplicate removes keys that are documented once for several mappings.
func deduplicate(all []config.Description) (keys []config.Description) {
	const workerPrefix, anyKindPrefix = "plugins.worker.NAME.", "plugins.KIND.NAME."
	for _, k := range all {
		below, isWorker := strings.CutPrefix(k.Name, workerPrefix)
		if isWorker {
			k.Name = anyKindPrefix + below
		}

		if strings.HasPrefix(k.Name, "pools.NAME.adapt.") {
			continue
		}
		keys = append(keys, k)
	}

	return slices.DeleteFunc(keys, func(k config.Description) bool {
		for _, kind := range []string{"plugins.comm.NAME.", "plugins.cluster.NAME.", "plugins.admission.NAME."} {
			below, ok := strings.CutPrefix(k.Name, kind)
			if ok && slices.ContainsFunc(keys, func(other config.Description) bool { return other.Name == anyKindPrefix+below }) {
				return true
			}
		}
		return false
	})
}
