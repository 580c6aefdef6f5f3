package status

import "time"

// Upload is a file or plugin that a program sent to the scheduler.
type Upload struct {
	Kind       string    `json:"kind"`     // file, worker-plugin, nanny-plugin or scheduler-plugin
	Language   string    `json:"language"` // go or python
	Name       string    `json:"name"`
	File       string    `json:"file"`  // base name of a file; empty for a plugin
	State      string    `json:"state"` // active, disabled or, in the response to a removal, removed
	Registered time.Time `json:"registered"`
	AgeSeconds float64   `json:"age_seconds"`

	// Environment is the ID of the sent environment whose workers get it. It is empty for the workers' own.
	Environment string `json:"environment,omitempty"`
}

// UploadSelection selects the uploads to enable or remove.
type UploadSelection struct {
	Names    []string // names or file names, each of which must match an upload
	Disabled bool     // also select all disabled uploads
	Kind     string   // if set, select only uploads of this kind
}

// DisabledUploads is the code of the [Reason] that reports disabled uploads.
const DisabledUploads = "disabled-uploads"
