package naming

import (
	"context"
	"fmt"
	"slices"

	"dmalloc/client"
	"dmalloc/client/names"
	"dmalloc/message"
)

// Each exported function below sends one sequence of steps. A step is a TAG message to the allocation's company, or a NAME
// message to the directory, which is company 0. The constants that select a step begin with Tag and Name accordingly.
//
//	Set       TagIssue                           asks for a name for an existing allocation; the company's leader runs Complete
//	Complete  NameClaim or NameAdopt, TagDecide  makes a pending tag live, or rejects it
//	Remove    NameSelect, TagEnd, NamePurge      removes a name
//	Purge     NamePurge                          removes the given entries, if their tags have ended
//	Sync      NameSync, TagForget                removes the entries of the ended tags that a company has reported
//	Discard   TagDecide                          rejects a tag that a recovery has left pending
//	Load      NameLoad, TagEnd                   adds a company's names again after a restore or a recovery
//	Adopt     TagAdopt, NameAdopt or NamePurge   gives a tag to an entry from format 5

// Complete asks the directory for the name of a pending tag, and confirms or rejects the tag accordingly. The caller has seen it
// pending in the given generation of its company. adopting says that the tag is for an entry from format 5, which the directory
// already has. If the directory's list of names has changed, Complete returns the directory's new epoch, and otherwise 0.
func Complete(
	ctx context.Context,
	c *client.Heap,
	d *message.Directory,
	n message.Name,
	adopting bool,
	generation uint64,
) (epoch uint64, err error) {
	step := uint64(message.NameClaim)
	if adopting {
		step = message.NameAdopt
	}
	decision, err := claim(ctx, c, d, step, n, generation)
	if err != nil {
		return 0, err
	}

	// Pass the directory's decision to the company, in the status and the text of a TAG. decision.Value is the epoch.
	m := message.New(message.TAG)
	m.Address = n.Address
	m.Status = decision.Status
	m.Text = decision.Text
	message.Set(m, message.NameStep{Step: message.TagDecide, Tag: n.Tag, Generation: generation}) // NAMING1
	return decision.Value, send(ctx, c, homeOf(n), m)
}

// Discard rejects a tag that was pending when its company was recovered. The recovery may have lost log entries that decided the
// tag either way, or that freed its allocation. So the request that asked for the name is treated as lost too.
func Discard(ctx context.Context, c *client.Heap, n message.Name, generation uint64) error {
	m := message.New(message.TAG)
	m.Address = n.Address
	m.Status = message.TooOld
	m.Text = fmt.Sprintf("company %s was recovered, and has lost the request that creates the name %s; run `name ls` to check the name before you repeat the request", homeOf(n), n.Name)
	message.Set(m, message.NameStep{Step: message.TagDecide, Tag: n.Tag, Generation: generation})
	return send(ctx, c, homeOf(n), m)
}

// claim returns the directory's decision on a name. It first purges an entry that is in the way but has ended.
func claim(
	ctx context.Context,
	c *client.Heap,
	d *message.Directory,
	step uint64,
	n message.Name,
	generation uint64,
) (*message.Message, error) {
	for {
		a, err := c.RPC.Forward(ctx, 0, entryMessage(step, n, generation)) // company 0 is the directory
		if err != nil {
			return nil, err
		}
		if a.Status == message.Stale { // not a decision: the generation has changed, or the company has decided the tag already
			return nil, a.Err()
		}

		// If the name is taken, the reply lists the entries that hold it. The loop repeats only after it has purged one of them.
		holders, err := message.ParseNames(a.Data)
		if err != nil || len(holders) == 0 {
			return a, err
		}

		// Only the holder's company knows whether its tag has ended, and Purge can ask only the companies that d lists. An entry
		// from format 5 has no tag to ask about.
		if home := homeOf(holders[0]); holders[0].Tag != 0 && d.Company(home) == nil {
			return nil, message.Errorf(message.Stale, "cannot check whether the name %s is in use: company %s is not in this node's copy of the directory yet; try again", n.Name, home)
		}

		purged, err := Purge(ctx, c, d, holders)
		if err != nil || purged == 0 {
			return a, err
		}
	}
}

// Set serves a client's request to name an existing allocation. The company deduplicates it by the client's ID and sequence
// number.
func Set(
	ctx context.Context,
	c *client.Heap,
	d *message.Directory,
	request *message.Message,
	n message.Name,
) (*message.Message, error) {
	m := numberedAs(request, message.TAG, message.TagIssue)
	m.NameChecks = request.NameChecks
	return issue(ctx, c, d, m, n)
}

// Remove serves a client's request to remove a name. The directory selects the entry, and the company then ends its tag. Both store
// their answers under the client's ID and sequence number, so a retry cannot remove a later use of the same name.
func Remove(ctx context.Context, c *client.Heap, request *message.Message) (*message.Message, error) {
	m := numberedAs(request, message.NAME, message.NameSelect)
	m.Data = request.Data
	selected, err := c.RPC.Forward(ctx, 0, m)
	if err != nil {
		return nil, err
	}
	entries, err := message.ParseNames(selected.Data)
	if err != nil || len(entries) == 0 { // no entry was selected, and the reply says why
		return selected, err
	}

	n, generation := entries[0], selected.Value
	m = numberedAs(request, message.TAG, message.TagEnd)
	m.Address = n.Address
	m.Data = []byte(n.Name)
	message.Set(m, message.NameStep{Step: message.TagEnd, Tag: n.Tag, Generation: generation})
	a, err := c.RPC.Forward(ctx, homeOf(n), m)

	// Purge the entry at once, so that cached directories do not list it any longer. After a failure, Sync purges it later.
	if err == nil && a.Status == message.Done {
		_ = send(ctx, c, 0, entryMessage(message.NamePurge, n, generation)) // NAMING2
	}
	return a, err
}

// numberedAs returns a message for the given step, with the client ID and sequence number of a request. A company then recognizes
// a retry of that step as it would a retry of the request.
func numberedAs(request *message.Message, op message.Op, step uint64) *message.Message {
	m := message.New(op)
	m.Value = step
	if request.Client != (message.ClientID{}) {
		m.Client = request.Client
		m.Seq = request.Seq
		m.Low = request.Low
		m.Attempt = request.Attempt
	}
	return m
}

// Purge removes those of the entries whose tags have ended (NAMING2), and returns how many they were.
func Purge(ctx context.Context, c *client.Heap, d *message.Directory, entries []message.Name) (int, error) {
	ended, unknown := names.Ended(ctx, c.NameClient, d, entries) // unknown is an error if some tags could not be checked
	for i, n := range ended {
		purge := entryMessage(message.NamePurge, n, d.Company(homeOf(n)).Generation)
		if err := send(ctx, c, 0, purge); err != nil {
			return i, err
		}
	}
	return len(ended), unknown
}

// Sync has the directory purge the ended tags in a company's report, and then has the company forget them.
func Sync(ctx context.Context, c *client.Heap, report message.NameReport, generation uint64) error {
	if err := send(ctx, c, 0, reportMessage(message.NameSync, report, generation)); err != nil {
		return err
	}
	m := message.New(message.TAG)
	message.Set(m, message.NameStep{Step: message.TagForget, Generation: generation})
	m.Address = report.Names[0].Address // the company accepts a TAG only with an address in its window
	m.Data = message.EncodeNames(report.Names)
	return send(ctx, c, report.Company, m)
}

// Load adds names of a restored or recovered company to the directory. If another allocation has one of those names by now, that
// allocation keeps it, and Load ends the tag in this company.
func Load(ctx context.Context, c *client.Heap, report message.NameReport, generation uint64) error {
	a, err := c.RPC.Forward(ctx, 0, reportMessage(message.NameLoad, report, generation))
	if err != nil {
		return err
	}
	if a.Status != message.Done {
		return a.Err()
	}

	duplicates, err := message.ParseNames(a.Data) // the names that other allocations have
	for _, n := range duplicates {
		m := message.New(message.TAG)
		m.Address = n.Address
		message.Set(m, message.NameStep{Step: message.TagEnd, Tag: n.Tag, Generation: generation})
		// NotAllocated means that the tag has already ended.
		if err := send(ctx, c, report.Company, m); err != nil && message.CodeOf(err) != message.NotAllocated {
			return err
		}
	}
	return err
}

// Adopt ties an entry from format 5 to its allocation with a tag, or purges the entry if the allocation does not exist. The
// company's leader must not free the allocation before Adopt has succeeded.
func Adopt(ctx context.Context, c *client.Heap, d *message.Directory, n message.Name) error {
	m := message.New(message.TAG)
	m.Value = message.TagAdopt
	a, err := issue(ctx, c, d, m, n)
	if err != nil {
		return err
	}

	// Tell the directory the outcome. If the company has granted the tag, add it to the entry. Complete has usually done so already,
	// but not if the company had the tag before, as it does after the restore of a snapshot that a client of format 5 took. If the
	// company has refused the tag for good, purge the entry instead. That is so if nothing is allocated there (NotAllocated), the
	// address is inside an allocation (InvalidArgument), or the allocation has another name (Taken).
	step := uint64(message.NamePurge)
	if a.Status == message.Done {
		step = message.NameAdopt
		n.Tag = a.AllocReply().Tag
	} else if !slices.Contains([]message.Code{message.NotAllocated, message.InvalidArgument, message.Taken}, a.Status) {
		return a.Err()
	}

	// The index of the company's reply contains the generation in which it has answered (NAMING3).
	err = send(ctx, c, 0, entryMessage(step, n, message.GenerationOf(a.Index)))
	if message.CodeOf(err) != message.NotAllocated {
		return err
	}
	return nil // the name has been removed
}

// issue sends m, a TAG, to ask for a name. The answer is final: the company's leader has completed the tag.
func issue(
	ctx context.Context,
	c *client.Heap,
	d *message.Directory,
	m *message.Message,
	n message.Name,
) (*message.Message, error) {
	m.Address = n.Address
	m.Data = []byte(n.Name)
	home, ok := n.Address.Company()
	if !ok || d.Company(home) == nil {
		return m.Answer(message.NotAllocated, fmt.Sprintf("%s is not in the heap; run `t` to list the allocations", n.Address)), nil
	}
	return c.RPC.Forward(ctx, home, m)
}

// homeOf returns the company that stores the named allocation.
func homeOf(n message.Name) message.CompanyID {
	home, _ := n.Address.Company()
	return home
}

// entryMessage returns the NAME that applies a step to one entry of the directory's index.
func entryMessage(step uint64, n message.Name, generation uint64) *message.Message {
	m := message.New(message.NAME)
	m.Data = message.JSON(n)
	message.Set(m, message.NameStep{Step: step, Generation: generation}) // NAMING3
	return m
}

// reportMessage returns the NAME that applies a step to all names in a company's report.
func reportMessage(step uint64, r message.NameReport, generation uint64) *message.Message {
	m := message.New(message.NAME)
	m.Data = message.JSON(r)
	message.Set(m, message.NameStep{Step: step, Generation: generation}) // NAMING3
	return m
}

// send forwards m to a company's leader, and returns a refusal as an error.
func send(ctx context.Context, c *client.Heap, company message.CompanyID, m *message.Message) error {
	a, err := c.RPC.Forward(ctx, company, m)
	if err != nil {
		return err
	}
	return a.Err()
}
