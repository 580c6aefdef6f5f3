package programs

import (
	"context"
	"fmt"
	"time"

	"github.com/gdask/gdask/sdk/program/delivery"
)

const (
	// resendInterval is the interval at which the request is repeated, since some clients
	// may have been reconnecting.
	resendInterval = 3 * time.Second

	// responseTimeout is how long clients have to respond. It is shorter than findTimeout.
	responseTimeout = 15 * time.Second
)

// clientRequest is a request for a program, broadcast to all clients.
type clientRequest struct {
	first, last time.Time       // when it was first and last sent
	waitingFor  map[string]bool // clients yet to respond; nil while the request is being sent
	early       []string        // clients that responded while it was still being sent
	refusal     error           // why an offer was rejected
}

// wasRequested reports whether a request for the program was sent at or after since and has
// completed.
func (p *Programs) wasRequested(id string, since time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.entries[id]
	return e != nil && e.clientRequest == nil && !e.requestedAt.Before(since)
}

// requestFromClients requests a program from the clients, unless a request is pending or an upload is in
// progress. It returns an error if no client has the program.
func (p *Programs) requestFromClients(ctx context.Context, id, executable string) error {
	q, err := p.nextRequest(id, executable)
	if q == nil || err != nil {
		return err
	}

	clients, err := p.cluster.BroadcastToClients(ctx, &delivery.Wanted{Program: id})

	p.mu.Lock()
	defer p.mu.Unlock()

	if err != nil { // this worker may have left; let another one retry
		if e := p.entries[id]; e != nil && e.clientRequest == q {
			e.clientRequest = nil
			e.requestedAt = time.Time{}
		}
	} else {
		q.sentTo(clients)
	}

	p.changed.Notify()
	return err
}

// nextRequest returns the request to send now, or nil if none is due.
func (p *Programs) nextRequest(id, executable string) (*clientRequest, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	e := p.entries[id]
	if e == nil {
		return nil, fmt.Errorf("program %.12s was removed from the scheduler while a worker was waiting for it; resubmit its "+
			"tasks to upload it again", id)
	}

	if u := p.uploads[executable]; u != nil && time.Since(u.lastPiece) < responseTimeout { // an upload is in progress
		return nil, nil
	}

	now := time.Now()
	q := e.clientRequest
	switch {
	case q == nil:
		q = &clientRequest{first: now}
		e.clientRequest = q
		e.requestedAt = now
	case q.isComplete() || now.Sub(q.first) > responseTimeout:
		e.clientRequest = nil
		return nil, q.failure(id)
	case now.Sub(q.last) < resendInterval:
		return nil, nil
	}

	q.last = now
	q.waitingFor = nil
	q.early = nil
	return q, nil
}

// sentTo records which clients were asked.
func (q *clientRequest) sentTo(clients []string) {
	q.waitingFor = make(map[string]bool, len(clients))
	for _, c := range clients {
		q.waitingFor[c] = true
	}

	for _, c := range q.early {
		delete(q.waitingFor, c)
	}
	q.early = nil
}

// isComplete reports whether all clients have responded.
func (q *clientRequest) isComplete() bool { return q.waitingFor != nil && len(q.waitingFor) == 0 }

// recordDecline records that a client will not provide the program, with the reason if its
// offer was rejected. The caller must hold the lock.
func (e *entry) recordDecline(client string, refusal error) {
	q := e.clientRequest
	if q == nil {
		return
	}

	if refusal != nil {
		q.refusal = refusal
	}

	if q.waitingFor == nil {
		q.early = append(q.early, client)
		return
	}
	delete(q.waitingFor, client)
}

// failure returns the error to report when no client provides the program.
func (q *clientRequest) failure(id string) error {
	if q.refusal != nil {
		return q.refusal
	}
	return fmt.Errorf("no connected client has program %s; the client that submitted the task must stay connected until the "+
		"workers have received its program", id[:12])
}
