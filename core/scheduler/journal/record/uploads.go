package record

import "time"

// Uploads describes the entries of the plugin tables. The key is the name of the table, a
// slash and the name of the plugin. A plugin without an entry here is active.
var Uploads = newTable[Upload]("upload")

// Upload is the state of a plugin or an uploaded file.
type Upload struct {
	Registered time.Time `msgpack:"registered"`
	DisabledIn int64     `msgpack:"disabled_in,omitempty"` // epoch of the scheduler that disabled it; 0 if it is active
	Version    int64     `msgpack:"version,omitempty"`     // 0 in the journals of earlier releases
}

// Installations holds the plugins that were sent to each worker and nanny. The key is the address,
// a space and the key in Uploads.
var Installations = newTable[Installation]("installation")

// Installation is a plugin on one worker or nanny.
type Installation struct {
	Address string `msgpack:"address"`
	Role    string `msgpack:"role"`
	Go      bool   `msgpack:"go,omitempty"`
	Name    string `msgpack:"name"`
	Version int64  `msgpack:"version"` // see Upload; -1 if the peer has not confirmed the last change

	Environment string `msgpack:"environment,omitempty"`
}

// Nannies holds the nannies that have registered, by address.
var Nannies = newTable[Nanny]("nanny")

// Nanny says which plugins a nanny accepts.
type Nanny struct {
	Hybrid bool `msgpack:"hybrid,omitempty"` // both Go and Python
}

// Sessions holds the sessions whose uploads are disabled, by Session.DisabledIn in decimal.
var Sessions = newTable[Session]("session")

// Session lists the peers that a scheduler had when it stopped. The return of any of them
// enables the uploads that were active then.
type Session struct {
	DisabledIn int64             `msgpack:"disabled_in"`
	Workers    map[string]Worker `msgpack:"workers,omitempty"` // by address
	Clients    []string          `msgpack:"clients,omitempty"`
	Awaited    bool              `msgpack:"awaited,omitempty"` // a scheduler has already waited for them
}

// UnfinishedResults has one entry, with an empty key. It is true while a dataset, queue or
// variable holds a future that has never finished.
var UnfinishedResults = newTable[bool]("unfinished-results")
