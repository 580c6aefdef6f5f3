// Command gdask-plugin-admission-policy rejects the kinds of requests that a file lists, and changes tasks by their prefix.
package main

import (
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/admission"
)

type policy struct{}

func (*policy) Admit(_ context.Context, r *admission.Request) error {
	forbidden, _ := os.ReadFile(os.Getenv("GDASK_TEST_FORBIDDEN")) // the test changes it
	if slices.Contains(strings.Fields(string(forbidden)), string(r.Kind)) {
		return admission.Reject("no %s", r.Kind)
	}

	for _, g := range r.Groups {
		if slices.Contains(g.Steps, "pinned") {
			g.Workers = []string{"b"}
		}

		switch g.Prefix {
		case "whose":
			if r.Parent != nil {
				return admission.Reject("%s for %v", r.OriginalSender().Claimed.Client, r.Parent.Annotations["project"])
			}
		case "endless":
			g.TimeLimit = 100 * time.Millisecond
		case "exit":
			if os.Remove(os.Getenv("GDASK_TEST_FORBIDDEN")) == nil { // only the first process
				os.Exit(1)
			}
		}
	}
	return nil
}

func main() { sdk.Serve(admission.New("policy", func(p *policy) (*policy, error) { return p, nil })) }
