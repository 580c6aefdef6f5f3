package status

import (
	"fmt"
	"strings"
	"testing"
)

func TestProblems_NameAbsentWorkers(t *testing.T) {
	c := Cluster{Workers: []Worker{{Name: "near"}, {Name: "far", Absent: true, Unresponsive: true}}}

	problems := c.Problems()
	if len(problems) != 1 || problems[0].Code != "absent-workers" || !strings.Contains(fmt.Sprint(problems), "far") {
		t.Errorf("got %v", problems)
	}
}
