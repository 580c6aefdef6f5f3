package wire

import (
	"net"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func plainPipe() (near, far *Conn) {
	a, b := net.Pipe()
	return NewPlainConn(a, Settings{}), NewPlainConn(b, Settings{})
}

func resumablePair(t *testing.T) (sender, receiver *Stream) {
	t.Helper()
	near, far := plainPipe()
	sender = NewResumableStream(near)
	receiver = NewResumableStream(far)
	t.Cleanup(sender.Abort)
	t.Cleanup(receiver.Abort)
	return sender, receiver
}

func resumePair(sender, receiver *Stream) error {
	confirmations := sender.Interrupt()
	received := receiver.Interrupt()

	near, far := plainPipe()
	if err := receiver.Resume(far, confirmations); err != nil {
		return err
	}
	return sender.Resume(near, received)
}

func TestResumableStream_DeliversOnceInOrder(t *testing.T) {
	sender, receiver := resumablePair(t)
	sent, received := 0, 0
	send := func() {
		sender.Send(&CloseWorker{Reason: strconv.Itoa(sent)})
		sent++
	}

	for range 2 * maxRepeats {
		send()
		_, _ = receiver.c.Recv() // lost in transit
		sender.Interrupt()
		send()
		if err := resumePair(sender, receiver); err != nil {
			t.Fatal(err)
		}

		for received < sent {
			messages, err := receiver.Recv()
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range messages {
				if got := m.(*CloseWorker).Reason; got != strconv.Itoa(received) {
					t.Fatalf("got message %s, want %d", got, received)
				}
				received++
			}
		}
	}
}

func TestResumableStream_ForgetsConfirmedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender, receiver := resumablePair(t)
		sender.Send(&KeepAlive{})
		_, _ = receiver.Recv()

		messages, err := sender.Recv()
		if err != nil || len(messages) > 0 {
			t.Fatalf("got %v, %v; want only a confirmation", messages, err)
		}

		<-time.After(2 * confirmDelay) // a confirmation must not be confirmed in turn
		sender.Interrupt()
		if kept := sender.replay.unconfirmed; len(kept) > 0 {
			t.Errorf("kept %v", kept)
		}
	})
}

func TestResumableStream_ConfirmsLargeMessageImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender, receiver := resumablePair(t)
		sender.Send(&CloseWorker{Reason: strings.Repeat("x", confirmBytes)})
		_, _ = receiver.Recv()

		begin := time.Now()
		_, err := sender.Recv()
		if waited := time.Since(begin); err != nil || waited > 0 {
			t.Errorf("got %v after %v", err, waited)
		}
	})
}

func TestResumableStream_GivesUpWithoutProgress(t *testing.T) {
	sender, receiver := resumablePair(t)
	sender.Send(&KeepAlive{})

	for range maxRepeats + 1 {
		_, _ = receiver.c.Recv() // lost in transit
		if err := resumePair(sender, receiver); err != nil {
			return
		}
	}
	t.Error("the message is still being resent")
}

func TestResumableStream_RejectsImpossibleCount(t *testing.T) {
	sender, _ := resumablePair(t)
	sender.Interrupt()

	for _, received := range []int64{-1, 1} {
		if err := sender.Resume(nil, received); err == nil {
			t.Errorf("resumed after %d of 0 messages", received)
		}
	}
}
