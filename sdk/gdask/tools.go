//go:build tools

package gdask

// This file is never compiled. Its import makes "go mod tidy" record gdask-vet's dependencies in the modules that use
// this package. Without them, "go run github.com/gdask/gdask/cmd/gdask-vet" fails with a missing go.sum entry.
import _ "golang.org/x/tools/go/analysis/unitchecker"
