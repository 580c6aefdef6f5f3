package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// maxQueuedEvents is the number of events that a subscription buffers. Beyond that, the
// oldest are dropped.
const maxQueuedEvents = 10_000

// ErrUnsubscribed is returned by Next after the subscription is closed.
var ErrUnsubscribed = errors.New("client: subscription is closed")

// A TopicEvent is an event published to a topic.
type TopicEvent struct {
	Topic string
	Time  time.Time
	Msg   wire.Opaque
}

// A Subscription receives the events of one topic. It survives reconnects.
type Subscription struct {
	c       *Client
	topic   string
	queue   []TopicEvent
	dropped int
	wake    chan struct{} // capacity 1
	closed  bool
}

// Subscribe returns a subscription that receives a topic's events until it is closed.
func (c *Client) Subscribe(topic string) (*Subscription, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.err != nil {
		return nil, c.err
	}

	s := &Subscription{c: c, topic: topic, wake: make(chan struct{}, 1)}
	if c.topics == nil {
		c.topics = map[string][]*Subscription{}
	}

	if len(c.topics[topic]) == 0 {
		c.send(&wire.SubscribeTopic{Topic: topic, Client: c.id})
	}

	c.topics[topic] = append(c.topics[topic], s)
	return s, nil
}

// Close cancels the subscription. Subsequent calls do nothing.
func (s *Subscription) Close() {
	c := s.c

	c.mu.Lock()
	defer c.mu.Unlock()

	if s.closed {
		return
	}

	s.closed = true
	s.queue = nil
	signal(s.wake)

	remaining := slices.DeleteFunc(c.topics[s.topic], func(other *Subscription) bool { return other == s })
	if len(remaining) > 0 {
		c.topics[s.topic] = remaining
		return
	}

	delete(c.topics, s.topic)
	c.send(&wire.UnsubscribeTopic{Topic: s.topic, Client: c.id})
}

// Next blocks until the next event arrives. If several goroutines are waiting, each event
// is delivered to only one.
func (s *Subscription) Next(ctx context.Context) (TopicEvent, error) {
	for {
		if e, ok, err := s.pop(); ok || err != nil {
			return e, err
		}

		select {
		case <-s.wake:
		case <-ctx.Done():
			return TopicEvent{}, context.Cause(ctx)
		}
	}
}

// pop returns the first buffered event, if any, or an error if no more will arrive. It
// also wakes another waiting goroutine if there is an event or error left for it.
func (s *Subscription) pop() (e TopicEvent, ok bool, err error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()

	closed := s.closed || s.c.err != nil
	switch {
	case len(s.queue) > 0:
		e = s.queue[0]
		ok = true
		s.queue[0] = TopicEvent{}
		s.queue = s.queue[1:]
	case s.c.err != nil:
		err = s.c.err
	case closed:
		err = ErrUnsubscribed
	}

	if closed || len(s.queue) > 0 {
		signal(s.wake)
	}
	return e, ok, err
}

// Dropped returns the number of events dropped because the reader was too slow.
func (s *Subscription) Dropped() int {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return s.dropped
}

// queueEvent delivers an event to its topic's subscriptions. The caller must hold c.mu.
func (c *Client) queueEvent(m *wire.Event) {
	subs := c.topics[m.Topic]
	if len(subs) == 0 {
		return
	}

	e, err := decodeEvent(m.Topic, m.Event)
	if err != nil {
		c.settings.Logger.Warn("failed to decode event", "topic", m.Topic, "error", err)
		return
	}

	for _, s := range subs {
		if len(s.queue) >= maxQueuedEvents {
			s.queue = s.queue[1:]
			s.dropped++
		}
		s.queue = append(s.queue, e)
		signal(s.wake)
	}
}

// decodeEvent decodes an event, which is encoded as [time in seconds, message].
func decodeEvent(topic string, o wire.Opaque) (TopicEvent, error) {
	o, err := encodeReference(o)
	if err != nil {
		return TopicEvent{}, err
	}

	parts, err := listElements(o)
	if err != nil || len(parts) != 2 {
		return TopicEvent{}, fmt.Errorf("invalid event on topic %s: want a (time, message) pair: %w", topic, err)
	}

	seconds, _, err := msgp.ReadFloat64Bytes(parts[0].Raw)
	whole, fraction := math.Modf(seconds)
	return TopicEvent{Topic: topic, Time: time.Unix(int64(whole), int64(fraction*1e9)), Msg: parts[1]}, err
}

// LogEvent publishes msg to the given topics. The scheduler handles it after this
// client's earlier messages, including subscriptions.
func (c *Client) LogEvent(msg wire.Opaque, topics ...string) error {
	names, err := wire.OpaqueOf(topics)
	if err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.err != nil {
		return c.err
	}

	c.send(&wire.LogEvent{Topic: names, Msg: msg})
	return nil
}

// Events returns the events that the scheduler has retained for a topic, oldest first.
func (c *Client) Events(ctx context.Context, topic string) ([]TopicEvent, error) {
	o, err := c.Call(ctx, "events", "topic", topic)
	if err != nil {
		return nil, err
	}

	parts, err := listElements(o)
	if err != nil {
		return nil, fmt.Errorf("client: events of topic %s: %w", topic, err)
	}

	events := make([]TopicEvent, len(parts))
	for i := range parts {
		if events[i], err = decodeEvent(topic, parts[i]); err != nil {
			return nil, fmt.Errorf("client: %w", err)
		}
	}
	return events, nil
}

// resubscribe renews all subscriptions after a reconnect, since the scheduler may have
// forgotten this client. The caller must hold c.mu.
func (c *Client) resubscribe() {
	for topic := range c.topics {
		c.send(&wire.SubscribeTopic{Topic: topic, Client: c.id})
	}
}
