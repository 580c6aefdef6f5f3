// Package zonetest_test is an executable of its own, since the others have maps with times as keys.
package zonetest_test

import (
	"context"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/internal/warnings"
	"github.com/gdask/gdask/sdk/task"
)

var _ = gdask.DefineKey("by-day", func(day time.Time) time.Time { return day })

// Programs link this, and so the maps of all that it uses.
var entryPoint func(func(context.Context) error)

func TestZones_NoWarningWithoutAMapOfTimes(t *testing.T) {
	entryPoint = cluster.Main

	zone, err := time.LoadLocation("Asia/Seoul")
	if err != nil {
		t.Fatal(err)
	}
	call := task.Call{Name: "f", Args: []task.Arg{{Value: time.Now().In(zone)}}}
	if _, err := call.Encode(); err != nil {
		t.Fatal(err)
	}

	if warnings.WasShown("gdask: warning: a time in zone Asia/Seoul that is sent to another process is not equal (==) " +
		"to the same time made there, so lookups can miss it; compare with Equal, or send t.UTC()") {
		t.Error("a warning was shown")
	}
}
