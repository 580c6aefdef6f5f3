package gdask

import (
	"context"
	"fmt"
	"iter"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// TopicEvent is an event published to a topic. Its fields are:
//
//	Topic string
//	Time  time.Time   // when it was published
//	Msg   wire.Opaque // encoded message; decode it with TopicMsg
type TopicEvent = client.TopicEvent

// TopicMsg decodes an event's message as a T. Use any for T to accept every message.
func TopicMsg[T any](e TopicEvent) (T, error) {
	return decodeAs[T](e.Msg.CloneFrames(), func() string { return "event on topic " + e.Topic })
}

// LogEvent publishes msg to the given topics. Every client subscribed to one of them
// receives it, and the scheduler retains recent events for [Client.TopicEvents].
func (c *Client) LogEvent(msg any, topics ...string) error {
	o, err := task.EncodeValue(msg)
	if err == nil {
		err = c.client.LogEvent(o.CloneFrames(), topics...)
	}
	if err != nil {
		return fmt.Errorf("gdask: log event to %q: %w", topics, err)
	}
	return nil
}

// LogEvent publishes msg to the given topics from inside a task; see [Client.LogEvent].
func LogEvent(ctx context.Context, msg any, topics ...string) error {
	scope := worker.FromContext(ctx)
	if scope == nil {
		return fmt.Errorf("gdask: LogEvent to %q requires the context passed to a task; "+
			"use Client.LogEvent outside tasks", topics)
	}

	o, err := task.EncodeValue(msg)
	if err == nil {
		err = scope.LogEvent(o.CloneFrames(), topics...)
	}
	if err != nil {
		return fmt.Errorf("gdask: log event to %q: %w", topics, err)
	}
	return nil
}

// TopicEvents returns the events that the scheduler has retained for a topic, oldest
// first. The scheduler publishes its own events to a topic for each worker address and
// each client ID, and to the topic "all".
func (c *Client) TopicEvents(ctx context.Context, topic string) ([]TopicEvent, error) {
	return c.client.Events(ctx, topic)
}

// A Subscription receives the events of one topic until it is closed.
type Subscription struct{ s *client.Subscription }

// Subscribe subscribes to a topic. The subscription survives reconnecting to the
// scheduler, but events published while disconnected are available only from
// [Client.TopicEvents].
func (c *Client) Subscribe(topic string) (*Subscription, error) {
	s, err := c.client.Subscribe(topic)
	if err != nil {
		return nil, fmt.Errorf("gdask: subscribe to %s: %w", topic, err)
	}
	return &Subscription{s}, nil
}

// Next blocks until the next event arrives. It returns an error if ctx is done or the
// client or subscription is closed.
func (s *Subscription) Next(ctx context.Context) (TopicEvent, error) { return s.s.Next(ctx) }

// All returns an iterator over events as they arrive. When Next fails, the iterator
// yields the error and stops.
func (s *Subscription) All(ctx context.Context) iter.Seq2[TopicEvent, error] {
	return func(yield func(TopicEvent, error) bool) {
		for {
			e, err := s.s.Next(ctx)
			if !yield(e, err) || err != nil {
				return
			}
		}
	}
}

// Dropped returns the number of events that were dropped because the program read them
// too slowly. A subscription buffers up to 10,000 events.
func (s *Subscription) Dropped() int { return s.s.Dropped() }

// Close cancels the subscription. Subsequent calls do nothing.
func (s *Subscription) Close() { s.s.Close() }
