package admissionv1

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/gdask/gdask/sdk/admission"
)

// NewRequest converts a request to its message. Peers choose most of the strings, and protobuf cannot encode
// invalid UTF-8, so such bytes become U+FFFD. Otherwise a peer could make the plugin fail at will.
func NewRequest(r *admission.Request) (*AdmitRequest, error) {
	out := &AdmitRequest{
		Kind:      string(r.Kind),
		Operation: valid(r.Operation),
		Count:     int64(r.Count),
		Name:      valid(r.Name),
		Bytes:     r.Bytes,
		Command:   validList(r.Command),
	}
	out.Authenticated, out.Claimed = newSender(r.Sender)

	if p := r.Parent; p != nil {
		out.Parent = &Parent{}
		if p.Sender != nil {
			out.Parent.Authenticated, out.Parent.Claimed = newSender(*p.Sender)
		}

		if len(p.Annotations) > 0 {
			text, err := json.Marshal(p.Annotations)
			if err != nil {
				return nil, fmt.Errorf("annotations of the parent task: %w", err)
			}
			out.Parent.Annotations = string(text)
		}
	}

	if w := r.Worker; w != nil {
		out.Worker = &Worker{
			Name: valid(w.Name), Address: valid(w.Address), Classes: validList(w.Classes),
			Runtimes: validList(w.Runtimes), Threads: int64(w.Threads), Resources: validKeys(w.Resources),
		}
	}

	for _, g := range r.Groups {
		group := &Group{
			Prefix: valid(g.Prefix), Steps: validList(g.Steps), Runtime: valid(g.Runtime), Actor: g.Actor, Count: int64(g.Count),
			Priority: g.Priority, Resources: validKeys(g.Resources), Workers: validList(g.Workers),
			AllowOtherWorkers: g.AllowOtherWorkers, Retries: int64(g.Retries), TimeLimitSeconds: g.TimeLimit.Seconds(),
		}

		if len(g.Annotations) > 0 {
			text, err := json.Marshal(g.Annotations)
			if err != nil {
				return nil, fmt.Errorf("annotations of %q: %w", g.Prefix, err)
			}
			group.Annotations = string(text)
		}
		out.Groups = append(out.Groups, group)
	}

	return out, nil
}

// Value converts the message to a request.
func (r *AdmitRequest) Value() (*admission.Request, error) {
	out := &admission.Request{
		Kind:      admission.RequestKind(r.Kind),
		Operation: r.Operation,
		Sender:    senderOf(r.Authenticated, r.Claimed),
		Count:     int(r.Count),
		Name:      r.Name,
		Bytes:     r.Bytes,
		Command:   r.Command,
	}

	if p := r.Parent; p != nil {
		out.Parent = &admission.Parent{}
		if p.Authenticated != nil {
			out.Parent.Sender = new(senderOf(p.Authenticated, p.Claimed))
		}

		if p.Annotations != "" {
			if err := json.Unmarshal([]byte(p.Annotations), &out.Parent.Annotations); err != nil {
				return nil, fmt.Errorf("annotations of the parent task: %w", err)
			}
		}
	}

	if w := r.Worker; w != nil {
		out.Worker = &admission.Worker{
			Name: w.Name, Address: w.Address, Classes: w.Classes, Runtimes: w.Runtimes, Threads: int(w.Threads), Resources: w.Resources,
		}
	}

	for _, g := range r.Groups {
		group := &admission.Group{Prefix: g.Prefix, Steps: g.Steps, Runtime: g.Runtime, Actor: g.Actor, Count: int(g.Count)}
		group.Settings = admission.Settings{
			Priority: g.Priority, Resources: map[string]float64{}, Workers: g.Workers,
			AllowOtherWorkers: g.AllowOtherWorkers, Retries: int(g.Retries), TimeLimit: duration(g.TimeLimitSeconds),
		}
		maps.Copy(group.Resources, g.Resources)

		if g.Annotations != "" {
			if err := json.Unmarshal([]byte(g.Annotations), &group.Annotations); err != nil {
				return nil, fmt.Errorf("annotations of %q: %w", g.Prefix, err)
			}
		}
		out.Groups = append(out.Groups, group)
	}

	return out, nil
}

func newSender(s admission.Sender) (*Authenticated, *Claimed) {
	a, c := s.Authenticated, s.Claimed
	return &Authenticated{Method: a.Method, Certificate: valid(a.Certificate), User: valid(a.User), Host: valid(a.Host)},
		&Claimed{Client: valid(c.Client), Process: valid(c.Process), Task: valid(c.Task)}
}

func senderOf(a *Authenticated, c *Claimed) admission.Sender {
	return admission.Sender{
		Authenticated: admission.Authenticated{Method: a.GetMethod(), Certificate: a.GetCertificate(), User: a.GetUser(), Host: a.GetHost()},
		Claimed:       admission.Claimed{Client: c.GetClient(), Process: c.GetProcess(), Task: c.GetTask()},
	}
}

func valid(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

func validList(list []string) (out []string) {
	for _, text := range list {
		out = append(out, valid(text))
	}
	return out
}

func validKeys(amounts map[string]float64) map[string]float64 {
	out := make(map[string]float64, len(amounts))
	for name, amount := range amounts {
		out[valid(name)] = amount
	}
	return out
}
