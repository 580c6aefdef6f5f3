package clusterplugin

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gdask/gdask/plugins/launch"
	clusterv1 "github.com/gdask/gdask/sdk/proto/gdask/cluster/v1"
)

func TestManager_ClosedConnMeansExit(t *testing.T) {
	conn, err := grpc.NewClient("passthrough:///nobody", grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}

	client := clusterv1.NewClusterClient(conn)
	ctx, cancel := context.WithCancel(t.Context())
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := client.List(ctx, &clusterv1.ListRequest{}); !launch.IsProcessExit(ctx, err) {
		t.Errorf("the process still runs, although %v", err)
	}

	cancel()
	if _, err := client.List(ctx, &clusterv1.ListRequest{}); launch.IsProcessExit(ctx, err) {
		t.Errorf("the process has ended, although the caller has cancelled the call: %v", err)
	}
}

func TestManager_SingleLineJobMessages(t *testing.T) {
	for text, want := range map[string]string{
		"Priority":                    "Priority",
		"zu wenig Speicher für größe": "zu wenig Speicher für größe",
		"a\x1b[2Jb\r\nc":              "a [2Jb  c",
		strings.Repeat("x", 5000):     strings.Repeat("x", maxText) + "...",
	} {
		if got := oneLine(text); got != want {
			t.Errorf("%.40q became %.40q", text, got)
		}
	}
}
