package names

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// An entry of the directory is valid only while its company has the entry's tag: see section 23 of package message.

// pollBackoff separates the polls of an undecided tag.
var pollBackoff = backoff.Exponential{First: time.Millisecond, Max: 50 * time.Millisecond}

// Ended returns those of the names in d whose allocations no longer exist. It waits for tags that are undecided. With an
// error, the result covers only the companies that answered. Stale means that a company was restored or recovered after d was read.
func Ended(ctx context.Context, nc NameClient, d *message.Directory, names []message.Name) (ended []message.Name, err error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}

	for delay := pollBackoff.First; ; delay = pollBackoff.Next(delay) {
		var undecided []message.Name
		classify := func(n message.Name, s message.TagState) {
			if s == message.TagEnded {
				ended = append(ended, n)
			} else if s != message.TagLive {
				undecided = append(undecided, n)
			}
		}
		for batch := range slices.Chunk(names, message.MaxNameBatch) {
			batchErr := nc.tagStates(ctx, d, batch, classify)
			err = cmp.Or(err, batchErr)
		}

		names = undecided
		if err != nil || len(names) == 0 {
			return ended, err
		}
		if !wait.Sleep(ctx, delay) {
			return ended, errUndecided(names[0].Name)
		}
	}
}

func errUndecided(name string) error {
	return message.Errorf(message.Timeout, "the allocation named %s is still being created or freed; try again", name)
}

// byCompany groups names by their companies. It omits those whose company is not in d.
func byCompany(d *message.Directory, names []message.Name) map[message.CompanyID][]message.Name {
	groups := map[message.CompanyID][]message.Name{}
	for _, n := range names {
		if c, ok := n.Address.Company(); ok && d.Company(c) != nil {
			groups[c] = append(groups[c], n)
		}
	}
	return groups
}

// askTags sends one TAGS, and returns the reply. The question is message.TagsState, for the state of each entry's tag, or
// message.TagsNames, for the names at the entries' addresses. Stale means that the company's generation differs from the one in
// d.
func (nc NameClient) askTags(
	ctx context.Context, d *message.Directory, c message.CompanyID, question uint64, names ...message.Name,
) (*message.Message, error) {
	m := message.New(message.TAGS)
	m.Value = question
	m.Data = make([]byte, 0, 16*len(names)) // the capacity is only an estimate
	for _, n := range names {
		m.Data = message.AppendName(m.Data, n)
	}
	reply, err := nc.rpc.Ask(ctx, c, m)
	if err != nil {
		return nil, err
	}
	if question != message.TagsState {
		return reply, nil
	}

	if message.GenerationOf(reply.Index) != d.Company(c).Generation { // a log index includes the generation
		return nil, message.Errorf(message.Stale, "company %s was restored or recovered during a name lookup; try again", c)
	}
	if len(reply.Data) != len(names) { // one byte for each name
		return nil, message.Errorf(message.Internal,
			"company %s was queried for %d names, but returned %d results", c, len(names), len(reply.Data))
	}
	return reply, nil
}

// tagStates asks each company once about the tags of at most message.MaxNameBatch names, and calls f with the state of each. Calls
// of f do not overlap. It skips entries from format 5, which have no tag.
func (nc NameClient) tagStates(
	ctx context.Context, d *message.Directory, names []message.Name, f func(message.Name, message.TagState),
) error {
	var mu sync.Mutex // serializes the calls of f
	ask := func(c message.CompanyID, names []message.Name) error {
		reply, err := nc.askTags(ctx, d, c, message.TagsState, names...)
		if err != nil {
			if message.CodeOf(err) != message.Stale {
				listing.From(ctx).MarkStale(c) // tell the caller that this company did not answer
			}
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		for i, state := range reply.Data {
			f(names[i], message.TagState(state))
		}
		return nil
	}

	tagged := slices.DeleteFunc(slices.Clone(names), func(n message.Name) bool { return n.Tag == 0 })
	groups := byCompany(d, tagged)
	companies := slices.Collect(maps.Keys(groups))
	return wait.Each(companies, func(c message.CompanyID) error { return ask(c, groups[c]) })
}

// InSnapshot returns the names that a snapshot's manifest lists: those in d that are live. The caller has frozen the writes of
// the given companies. An undecided tag cannot be decided during that freeze, so the snapshot omits its name.
func InSnapshot(
	ctx context.Context, nc NameClient, d *message.Directory, companies []message.Company,
) (all []message.Name, err error) {
	// Ask only the frozen companies. The names in other companies, and those without a tag, are listed unchecked.
	held := slices.DeleteFunc(slices.Clone(d.Names), func(n message.Name) bool {
		id, _ := n.Address.Company()
		return !slices.ContainsFunc(companies, func(c message.Company) bool { return c.ID == id })
	})
	states := map[message.Name]message.TagState{}
	err = nc.tagStates(ctx, d, held, func(n message.Name, s message.TagState) { states[n] = s })

	for _, n := range d.Names {
		state, asked := states[n]
		switch {
		case !asked || state == message.TagLive:
			all = append(all, n)
		case state == message.TagAdopting:
			// This name from format 5 is being given a tag. List it without the tag, so that it gets one again after a restore.
			all = append(all, message.Name{Name: n.Name, Address: n.Address})
		}
	}
	return all, err
}
