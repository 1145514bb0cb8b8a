package mirror

import (
	"context"
	"math/rand/v2"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// lossyLink simulates a slow, lossy link to the remote side. Namespaces whose pager is "sim" use it.
// As over TCP, reads are retransmitted and events are only delayed. Edits and their replies can be lost,
// so the sender must find out whether an edit was applied.
type lossyLink struct {
	upstream copy.Upstream
	delay    time.Duration
	loss     float64 // the probability that a message is lost
}

const (
	maxEventsInFlight = 1024 // beyond this, the remote side waits
	linkAttempts      = 5    // tries for a read request or its reply; a write and its reply get only one
)

// transmit simulates sending one message in one direction. It fails if the message is lost in each of the tries.
func (l *lossyLink) transmit(ctx context.Context, tries int) error {
	for range tries {
		if err := sleep(ctx, l.delay); err != nil {
			return err
		}
		if rand.Float64() >= l.loss {
			return nil
		}
	}
	return message.Errorf(message.Unavailable, "the simulated link dropped a message")
}

func sleep(ctx context.Context, d time.Duration) error {
	if !wait.Sleep(ctx, d) {
		return ctx.Err()
	}
	return nil
}

// send runs f as a remote call: it transmits the request, calls f and transmits the reply.
// The request and the reply are each transmitted up to tries times.
func send[T any](ctx context.Context, l *lossyLink, tries int, f func() (T, error)) (answer T, err error) {
	var none T
	if err := l.transmit(ctx, tries); err != nil {
		return none, err
	}
	answer, err = f()
	if lost := l.transmit(ctx, tries); lost != nil {
		return none, lost
	}
	return answer, err
}

func (l *lossyLink) Directory(ctx context.Context) (*message.Directory, error) {
	return send(ctx, l, linkAttempts, func() (*message.Directory, error) { return l.upstream.Directory(ctx) })
}

func (l *lossyLink) Documents(
	ctx context.Context,
	ns, from string,
	limit int,
) (rows []client.DocumentRow, next string, err error) {
	rows, err = send(ctx, l, linkAttempts, func() (rows []client.DocumentRow, err error) {
		rows, next, err = l.upstream.Documents(ctx, ns, from, limit)
		return rows, err
	})
	return rows, next, err
}

func (l *lossyLink) EditDocument(
	ctx context.Context,
	name string,
	e *client.DocumentEdit,
	ifVersion uint64,
) (client.Edited, error) {
	return send(ctx, l, 1, func() (client.Edited, error) {
		return l.upstream.EditDocument(ctx, name, e, ifVersion)
	})
}

func (l *lossyLink) PutDocument(
	ctx context.Context,
	name string,
	d *client.Document,
	ifVersion uint64,
) (client.Edited, error) {
	return send(ctx, l, 1, func() (client.Edited, error) {
		return l.upstream.PutDocument(ctx, name, d, ifVersion)
	})
}

func (l *lossyLink) DropDocument(ctx context.Context, name string, ifVersion uint64) error {
	_, err := send(ctx, l, 1, func() (struct{}, error) {
		return struct{}{}, l.upstream.DropDocument(ctx, name, ifVersion)
	})
	return err
}

// WatchDocuments passes each event to f after the link's delay. Events stay in order, and their delays overlap.
func (l *lossyLink) WatchDocuments(ctx context.Context, seen []client.Seen, f func(client.DocumentEvent) error) error {
	if err := l.transmit(ctx, linkAttempts); err != nil {
		return err
	}

	// One goroutine delivers the events at their arrival time, while this one watches the remote side and queues them.
	type sent struct {
		client.DocumentEvent
		arrives time.Time
	}
	inFlight := make(chan sent, maxEventsInFlight)
	ctx, cancel := context.WithCancelCause(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for e := range inFlight {
			err := sleep(ctx, time.Until(e.arrives))
			if err == nil {
				err = f(e.DocumentEvent)
			}
			if err != nil {
				cancel(err)
				return
			}
		}
	}()

	err := l.upstream.WatchDocuments(ctx, seen, func(e client.DocumentEvent) error {
		select {
		case inFlight <- sent{e, time.Now().Add(l.delay)}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	// Stop the delivery, and return the error that came first: that of f, or that of the watch.
	close(inFlight)
	cancel(err)
	<-ended
	return context.Cause(ctx)
}
