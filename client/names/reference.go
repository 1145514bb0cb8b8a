package names

import (
	"bytes"
	"context"
	"encoding/json"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// uncheckable returns a reference that has only the entry's name and address. Without a tag, a company cannot check in later
// requests that the allocation still has the name.
func uncheckable(n message.Name) message.Reference {
	return message.Reference{NameCheck: message.NameCheck{Name: n.Name, Address: n.Address}}
}

// askTag asks an entry's company about its tag. The reference is valid if the tag is live.
func (nc NameClient) askTag(
	ctx context.Context, d *message.Directory, home message.CompanyID, n message.Name,
) (message.Reference, message.TagState, error) {
	reply, err := nc.askTags(ctx, d, home, message.TagsState, n)
	if err != nil {
		return message.Reference{}, message.TagEnded, err
	}

	r := uncheckable(n)
	if reply.Size != 0 { // the company reports the size of a live allocation, and can check its name in later requests
		r.Tag = n.Tag
		r.Seen = reply.Index // the log index at which the company has answered
		r.Size = reply.Size
		r.Txn = reply.Txn
	}
	return r, message.TagState(reply.Data[0]), nil // the reply has one byte for each name
}

// confirm returns the reference to an entry of the index, or false if its tag has ended. It waits while the tag is undecided.
// Stale means that the company was restored or recovered after d was read.
func (nc NameClient) confirm(ctx context.Context, d *message.Directory, n message.Name) (message.Reference, bool, error) {
	home := rpc.CompanyIn(d, n.Address)
	if n.Tag == 0 || home == nil { // an entry from format 5 has no tag, and is valid without a check
		return uncheckable(n), true, nil
	}

	for delay := pollBackoff.First; ; delay = pollBackoff.Next(delay) {
		r, state, err := nc.askTag(ctx, d, home.ID, n)
		if err != nil {
			if message.CodeOf(err) != message.Stale {
				listing.From(ctx).MarkStale(home.ID) // tell the caller that this company did not answer
			}
			return r, false, err
		}
		if state == message.TagLive || state == message.TagEnded {
			return r, state == message.TagLive, nil
		}
		if !wait.Sleep(ctx, delay) {
			return r, false, errUndecided(n.Name)
		}
	}
}

// pinned is a reference as the directory stores it for the retries of a keyed request. A reference without a tag is stored as
// only its address.
type pinned message.Reference

func (p pinned) MarshalJSON() ([]byte, error) {
	if p.Tag == 0 {
		return json.Marshal(p.Address)
	}
	return json.Marshal(message.Reference(p))
}

func (p *pinned) UnmarshalJSON(b []byte) error {
	if bytes.HasPrefix(b, []byte("{")) {
		return json.Unmarshal(b, (*message.Reference)(p))
	}
	return json.Unmarshal(b, &p.Address)
}
