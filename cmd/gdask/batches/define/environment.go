package define

import "github.com/gdask/gdask/sdk/helper/command"

// inherited returns the submitter's context that tasks receive.
func inherited(environ []string) []byte { return command.EncodeSubmitter(environ) }
