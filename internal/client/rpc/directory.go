package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Directory returns the cached directory, which must not be modified. It sends nothing.
func (cl *Client) Directory() *message.Directory {
	d, _ := cl.dir.Load().(*message.Directory)
	return d
}

// SetDirectory caches d, unless it is nil or older than the cached directory.
func (cl *Client) SetDirectory(d *message.Directory) {
	if d == nil {
		return
	}
	if cl.Config.Spread && d.Settings.Packed { // this client treats the cluster as not packed
		d = new(*d) // a copy, because the caller may share d
		d.Settings.Packed = false
	}

	cl.mu.Lock()
	known := cl.Directory()
	newer := known == nil || d.Epoch >= known.Epoch
	if newer {
		cl.storeDirectory(d)
	}
	cl.mu.Unlock()

	switch {
	case cl.parent != nil: // the parent's next request must see what this Client has changed
		cl.parent.SetDirectory(d)
	case newer:
		cl.Config.Carrier.SetDirectory(d)
	}
}

// storeDirectory replaces the cached directory. The caller holds cl.mu.
func (cl *Client) storeDirectory(d *message.Directory) {
	isNew := cl.dir.Swap(d) != d // a new sum of the same value would cover its damage
	if isNew && cl.parent == nil {
		cl.dirSum = integrity.DeepSum(d)
	}
}

// Decided returns the current directory, with a linearizable read from its company, and caches it.
func (cl *Client) Decided(ctx context.Context) (*message.Directory, error) {
	m := message.New(message.DIRECTORY)
	known := cl.Directory() // taken before the request, so the reply should be at least as new
	m.Value = message.DirectoryLinearizable
	a, err := cl.Ask(ctx, DirectoryCompany, m)
	if err != nil {
		return nil, err
	}

	d, err := DecodeDirectory(a.Data)
	if err == nil && d.Epoch < known.Epoch {
		// A linearizable read returns an older directory only if the cluster was restarted from old copies of its data
		// directories. SetDirectory would ignore d, so replace the cached directory here.
		for x := cl; x != nil; x = x.parent { // cl, and the Client that it is derived from
			x.mu.Lock()
			if x.Directory() == known {
				x.storeDirectory(d)
			}
			x.mu.Unlock()
		}
		cl.Leaders.clear() // their terms would outrank the current ones
	}
	cl.SetDirectory(d) // ignores nil
	return d, err
}

// RepairDirectory replaces the cached directory with d if a bit of it has flipped, and reports whether it did. A node's client
// serves the users of HTTP, and keeps one directory for as long as the epoch lasts.
func (cl *Client) RepairDirectory(d *message.Directory) (damaged bool) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	damaged = integrity.DeepSum(cl.Directory()) != cl.dirSum
	if damaged {
		cl.storeDirectory(d)
	}
	return damaged
}

// DecodeDirectory parses the data of a reply to DIRECTORY.
func DecodeDirectory(data []byte) (*message.Directory, error) {
	d := new(message.Directory)
	if err := json.Unmarshal(data, d); err != nil {
		return nil, fmt.Errorf("decode the directory: %w", err)
	}
	return d, nil
}

// CurrentDirectory updates the cached directory and returns it. If the directory's company does not answer soon, it settles
// for the newest copy on any node, because the other companies may still be serving.
func (cl *Client) CurrentDirectory(ctx context.Context) *message.Directory {
	soon, cancel := cl.WithTimeout(ctx, StatusWait)
	defer cancel()
	if _, err := cl.Decided(soon); err != nil {
		cl.LearnNewestDirectory(ctx)
	}
	return cl.Directory()
}

// ListDirectory is [Client.Decided] for a listing, which may be incomplete (package listing). If ctx carries one and the
// Directory is down, ListDirectory returns the cached copy instead of an error, and marks the listing as stale.
func (cl *Client) ListDirectory(ctx context.Context) (*message.Directory, error) {
	d, err := cl.Decided(ctx)
	if l := listing.From(ctx); err != nil && l.Skip(0) { // the listing may go on without company 0, the directory
		l.MarkStale(0)
		return cl.Directory(), nil
	}
	return d, err
}

// LearnNewestDirectory caches the newest directory that any node has.
func (cl *Client) LearnNewestDirectory(ctx context.Context) {
	var best *message.Directory
	cl.Broadcast(ctx, message.DIRECTORY, func(_ message.NodeID, a *message.Message) {
		if len(a.Data) == 0 {
			return
		}
		d, err := DecodeDirectory(a.Data)
		if err == nil && (best == nil || d.Epoch > best.Epoch) {
			best = d
		}
	})
	cl.SetDirectory(best)
}

// PublishDirectory waits until the reachable nodes know the cached directory. A node that is asked for a newer epoch than it
// has fetches it.
func (cl *Client) PublishDirectory(ctx context.Context) {
	ctx, cancel := cl.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	d := cl.Directory()
	_ = wait.Each(d.Nodes, func(n message.Node) error { // a node that does not answer learns of the directory later
		for !n.Gone { // skip a node that has left the cluster; ask any other until it is no longer behind
			m := message.New(message.DIRECTORY)
			m.Epoch = d.Epoch
			a, err := cl.Call(ctx, n.ID, m, StatusWait)
			behind := err == nil && a.Status == message.Done && a.Epoch < d.Epoch
			if !behind || !wait.Sleep(ctx, 2*time.Millisecond) {
				break
			}
		}
		return nil
	})
}

// Knows reports whether a node has a directory at least as new as d.
func (cl *Client) Knows(ctx context.Context, n message.NodeID, d *message.Directory) bool {
	m := message.New(message.DIRECTORY)
	m.Epoch = d.Epoch
	a, err := cl.Call(ctx, n, m, StatusWait)
	return err == nil && a.Status == message.Done && a.Epoch >= d.Epoch
}

// FetchDirectory returns the directory of one node. It returns nil if the node does not answer, or has the same epoch as the
// cached directory, in which case its reply has no data.
func (cl *Client) FetchDirectory(ctx context.Context, n message.NodeID) *message.Directory {
	a, err := cl.CallTwice(ctx, n, func() *message.Message {
		m := message.New(message.DIRECTORY)
		m.Epoch = cl.Directory().Epoch
		return m
	})
	if err != nil || len(a.Data) == 0 {
		return nil
	}
	d, err := DecodeDirectory(a.Data)
	if err != nil {
		return nil
	}
	return d
}

// ChangeDirectory sends the change m to the directory, and returns a refusal as an error. Unlike Do, it recognizes the message that
// decides a change under an idempotency key, and makes sure that only one repetition commits.
func (cl *Client) ChangeDirectory(ctx context.Context, m *message.Message) error {
	if cl.commitPoint.matches(m) {
		return cl.commitPoint.send(ctx, cl, m)
	}
	_, err := cl.Ask(ctx, DirectoryCompany, m)
	return err
}

// Change commits an operation to the directory. Its argument is v, encoded as JSON.
func (cl *Client) Change(ctx context.Context, op message.Op, v any) error {
	m := message.New(op)
	m.Data = message.JSON(v)
	if op == message.KEEP || op == message.RESTORE { // these record or restore a snapshot, with its table definitions
		m.Size = message.KnowsSlots // the directory requires this declaration that the tables' slot maps were preserved
	}
	return cl.ChangeDirectory(ctx, m)
}
