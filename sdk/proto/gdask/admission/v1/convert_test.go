package admissionv1

import (
	"math"
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/gdask/gdask/sdk/admission"
)

func fullRequest() *admission.Request {
	resources := map[string]float64{"GPU": 1}
	settings := admission.Settings{
		Priority: 1, Resources: resources, Workers: []string{"a"}, AllowOtherWorkers: true, Retries: 2, TimeLimit: 1100 * time.Millisecond,
	}

	return &admission.Request{
		Kind: admission.Graph, Operation: "update-graph", Count: 3, Name: "name", Bytes: 4, Command: []string{"echo"},
		Sender: admission.Sender{
			Authenticated: admission.Authenticated{Method: admission.ByKernel, Certificate: "team", User: "ann", Host: "::1"},
			Claimed:       admission.Claimed{Client: "client", Process: "process", Task: "task"},
		},
		Groups: []*admission.Group{
			{Prefix: "train", Runtime: "go", Actor: true, Count: 3, Annotations: map[string]any{"a": []any{1.5, nil}}, Settings: settings},
		},
		Worker: &admission.Worker{
			Name: "w", Address: "tcp://w:1", Classes: []string{"audit"}, Runtimes: []string{"go"}, Threads: 5, Resources: resources,
		},
	}
}

func TestRequest_RoundTrip(t *testing.T) {
	message, err := NewRequest(fullRequest())
	if err != nil {
		t.Fatal(err)
	}

	got, err := message.Value()
	if err != nil || !reflect.DeepEqual(got, fullRequest()) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestRequest_CarriesParent(t *testing.T) {
	for _, parent := range []*admission.Parent{{}, {Sender: &fullRequest().Sender, Annotations: map[string]any{"project": "a"}}} {
		message, err := NewRequest(&admission.Request{Parent: parent})
		if err != nil {
			t.Fatal(err)
		}

		got, err := message.Value()
		if err != nil || !reflect.DeepEqual(got.Parent, parent) {
			t.Errorf("got %+v, %v, want the parent %+v", got, err, parent)
		}
	}
}

func TestResponse_CarriesChangesToZero(t *testing.T) {
	before := fullRequest()
	if changes := NewAcceptance(before.Groups, before.Clone().Groups).Changes; len(changes) > 0 {
		t.Errorf("an unchanged request has the changes %v", changes)
	}

	after := before.Clone()
	after.Groups[0].Settings = admission.Settings{Resources: map[string]float64{}}
	encoded, err := proto.Marshal(NewAcceptance(before.Groups, after.Groups))
	if err != nil {
		t.Fatal(err)
	}

	var response AdmitResponse
	if err := proto.Unmarshal(encoded, &response); err != nil {
		t.Fatal(err)
	}
	if err := response.Apply(before.Groups); err != nil || !reflect.DeepEqual(before, after) {
		t.Errorf("got %+v, %v", before.Groups[0], err)
	}
}

func TestResponse_InvalidChanges(t *testing.T) {
	for _, c := range []*Change{{Group: -1}, {Group: 1}, {TimeLimitSeconds: new(-1.0)}, {TimeLimitSeconds: new(math.NaN())}} {
		response := AdmitResponse{Changes: []*Change{c}}
		if err := response.Apply(fullRequest().Groups); err == nil {
			t.Errorf("%v was applied", c)
		}
	}
}
