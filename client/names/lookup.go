package names

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file looks up and lists names. The directory's index may still have the entry of an allocation that has been freed, so
// every read has two steps:
//
//  1. Read the entries from the index (readIndex). A lookup skips this step if it remembers the entry as a hint (hints.go).
//  2. Ask the company of each entry whether the entry's tag is still live (confirm in reference.go, Ended in tags.go).
//
// A restore or a recovery between the steps makes their results incompatible. The functions here then return Stale, and their
// callers start again. doc.go defines the terms.

// Named returns the address of the allocation with a name. The lookup is linearizable, because an outdated address could
// belong to another allocation. NotAllocated means that nothing has this name. Under an idempotency key, retries get the first
// result, or TooOld if the allocation's company has been restored or recovered since.
//
// If ctx is from client.WithRestoreFence, its later requests for the allocation's bytes check that it still has the name.
func (nc NameClient) Named(ctx context.Context, name string) (message.Addr, error) {
	var own idempotency.Lookup[pinned]
	found, err := nc.lookup(ctx, name)
	switch {
	case err != nil:
		own.Err = fmt.Errorf("look up the name %s: %w", message.Quote(name), err)
	case found.Address == 0:
		own.Err = message.Errorf(message.NotAllocated, "name %s does not exist; run `name ls` to list the names", message.Quote(name))
	default:
		own.Value = pinned(found.Reference)
		own.FoundIn = found.home
	}
	if err == nil {
		nc.rpc.NoteName(ctx, found.home) // later requests with ctx fail if a restore follows this lookup
	}
	untagged := own.Err == nil && !found.tagged // the name is from format 5, so the company cannot check it

	ref, err := idempotency.Pin(ctx, nc.rpc, "name "+name, own)
	if err == nil && !untagged {
		// Record the reference in ctx, so that later requests for this address carry a check of the name.
		ref.Name = name
		byname.From(ctx).Add(message.Reference(ref))
	}
	return ref.Address, err
}

// lookupResult is what a lookup has found. Its Address is 0 if nothing has the name.
type lookupResult struct {
	message.Reference
	home   *message.Company // the company that has confirmed it; nil for a snapshot
	tagged bool             // the entry has a tag, which home can check; false for a name from format 5
}

// lookup finds a name in the snapshot of ctx, by a hint, or in the index.
func (nc NameClient) lookup(ctx context.Context, name string) (lookupResult, error) {
	if snapshot := scope.Snapshot(ctx); snapshot != nil {
		address, err := snapshot.Named(name)
		return lookupResult{Reference: uncheckable(message.Name{Name: name, Address: address})}, err
	}
	if found, ok := nc.confirmHint(ctx, name); ok {
		return found, nil
	}

	for {
		found, err := nc.lookUpInIndex(ctx, name)
		if !shouldRetry(ctx, err) {
			return found, explainWait(err)
		}
	}
}

// shouldRetry reports whether a lookup that failed with err must be repeated: err is Stale, and ctx has not ended. It pauses
// before it returns true.
func shouldRetry(ctx context.Context, err error) bool {
	if message.CodeOf(err) != message.Stale {
		return false
	}
	return wait.Sleep(ctx, pollBackoff.Max)
}

// lookUpInIndex reads the entry of a name, and has its company confirm it. Stale means that it must be called again.
func (nc NameClient) lookUpInIndex(ctx context.Context, name string) (lookupResult, error) {
	page, err := nc.readIndex(ctx, name, 1)
	if err != nil {
		return lookupResult{}, err
	}
	// The page starts at the first name that is not less than name, so another name means that this one is not in the index.
	if len(page.entries) == 0 || page.entries[0].Name != name {
		if page.reindexing {
			return lookupResult{}, errReindexing
		}
		return lookupResult{}, nil
	}

	if err := scope.Refuse(ctx); err != nil { // a lookup cannot be part of a transaction
		return lookupResult{}, err
	}
	entry := page.entries[0]
	r, live, err := nc.confirm(ctx, page.dir, entry)
	if err != nil || !live {
		return lookupResult{}, err
	}

	found := lookupResult{Reference: r, home: rpc.CompanyIn(page.dir, entry.Address), tagged: entry.Tag != 0}
	if found.tagged && found.home != nil {
		nc.hints.put(hint{entry, found.home.Generation})
	}
	return found, nil
}

// errReindexing means that the index is incomplete. Its code is Stale, so that the caller reads again.
var errReindexing = message.Errorf(message.Stale, "the directory is still loading the names after a restore or recovery; "+
	"run `companies` to check that all companies have a leader, then try again")

// explainWait turns Stale into Timeout. A lookup ends with Stale only if ctx ended while it was retrying.
func explainWait(err error) error {
	if message.CodeOf(err) == message.Stale {
		return message.Errorf(message.Timeout, "%v", err)
	}
	return err
}

// indexPage is a run of consecutive entries of the directory. Their tags have not been checked.
type indexPage struct {
	entries    []message.Name
	dir        *message.Directory // has the entries' companies, in the generations in which they issued the tags
	reindexing bool               // the directory is still loading the names, so entries may be missing
}

// readIndex reads at most limit entries, starting at the name from, linearizably. Stale means that it must be called again.
func (nc NameClient) readIndex(ctx context.Context, from string, limit int) (page indexPage, err error) {
	page.dir = nc.rpc.Directory()
	m := message.New(message.NAMES)
	m.Data = []byte(from[:min(len(from), message.MaxNameLen+1)]) // no name is longer, so the rest cannot affect the order
	m.Value = uint64(limit)
	reply, err := nc.rpc.Ask(ctx, 0, m) // company 0 is the directory
	if err != nil {
		return page, err
	}
	page.reindexing = reply.NamesReply().Reindexing
	page.entries, err = message.ParseNames(reply.Data)
	if err != nil {
		return page, err
	}

	// The tags can be checked only with a directory that has the entries' companies in the right generations. Generations is the
	// sum over all companies, so it differs after any restore or recovery. If the cached directory does not fit, fetch the
	// current one.
	generations := reply.NamesReply().Generations
	unknownCompany := func(n message.Name) bool { return n.Tag != 0 && rpc.CompanyIn(page.dir, n.Address) == nil }
	if generations == page.dir.Generations() && !slices.ContainsFunc(page.entries, unknownCompany) {
		return page, nil
	}
	page.dir, err = nc.rpc.Decided(ctx)
	if err == nil && generations != page.dir.Generations() {
		err = message.Errorf(message.Stale, "a company was restored or recovered during a name lookup; try again")
	}
	return page, err
}

// pageOf returns a copy of at most limit of the sorted names, starting at the name from.
func pageOf(all []message.Name, from string, limit int) []message.Name {
	i, _ := slices.BinarySearchFunc(all, from, func(n message.Name, name string) int {
		return strings.Compare(n.Name, name)
	})
	return slices.Clone(all[i:min(len(all), i+limit)])
}

// Names lists all names in alphabetical order. It reads them in pages, as [NameClient.NamesFrom] does.
func (nc NameClient) Names(ctx context.Context) ([]message.Name, error) {
	ctx = multistep.Begin(ctx) // fail if a restore replaces the heap between two pages
	all := []message.Name{}
	from := ""
	for {
		page, next, err := nc.NamesFrom(ctx, from, message.MaxNameBatch)
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
		if next == "" {
			return all, nil
		}
		from = next
	}
}

// listTimeout is how long NamesFrom waits for a company.
const listTimeout = 2 * time.Second

// NamesFrom lists at most limit names in alphabetical order, starting at from. The limit must be 1 to message.MaxNameBatch. next is
// where the following page starts, or empty after the last one. A page may be short, or even empty, although another follows.
//
// A name that exists throughout a listing appears exactly once. For a company that does not answer, NamesFrom lists the names that
// the directory has.
func (nc NameClient) NamesFrom(ctx context.Context, from string, limit int) (names []message.Name, next string, err error) {
	if limit < 1 || limit > message.MaxNameBatch {
		return nil, "", message.Errorf(message.InvalidArgument,
			"cannot list %d names at once; the limit must be 1 to %d", limit, message.MaxNameBatch)
	}

	var ended []message.Name // the entries whose allocations no longer have the name
	if snapshot := scope.Snapshot(ctx); snapshot != nil {
		err = snapshot.LoadNames()
		names = pageOf(snapshot.Record.Names, from, limit)
	} else {
		names, ended, err = nc.checkedPage(ctx, from, limit)
	}
	if err != nil {
		return nil, "", err
	}
	if len(names) == limit {
		next = names[limit-1].Name + "-" // the first possible name after the last one, because "-" is the lowest character of a name
	}

	omit := make(map[message.Name]bool, len(ended))
	for _, n := range ended {
		omit[n] = true
	}
	names = slices.DeleteFunc(names, func(n message.Name) bool { return omit[n] })
	for i := range names {
		names[i].Tag = 0 // tags are internal
	}
	return names, next, nil
}

// checkedPage returns a page of entries, and those of them that are known to have ended.
func (nc NameClient) checkedPage(ctx context.Context, from string, limit int) (entries, ended []message.Name, err error) {
	for {
		page, err := nc.readIndex(ctx, from, limit)
		if err == nil && page.reindexing {
			err = errReindexing
		}
		if err == nil {
			check, cancel := nc.rpc.WithTimeout(ctx, listTimeout)
			ended, err = Ended(check, nc, page.dir, page.entries)
			cancel()
			// Other errors only mean that some company did not answer, and its entries are then listed unchecked. The error of
			// Check means that the heap was restored since the listing began.
			if message.CodeOf(err) != message.Stale {
				return page.entries, ended, multistep.From(ctx).Check(page.dir)
			}
		}
		if !shouldRetry(ctx, err) {
			return nil, nil, explainWait(err)
		}
	}
}

// NamesOf returns the names of the allocations that start at the given addresses, for display. It omits those without a name. With an
// error, the result covers only the companies that answered. Names from data format 5 come from the cached directory.
func (nc NameClient) NamesOf(ctx context.Context, addresses []message.Addr) (map[message.Addr]string, error) {
	if snapshot := scope.Snapshot(ctx); snapshot != nil {
		return snapshot.NamesOf(addresses)
	}
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}

	d := nc.rpc.Directory()
	untagged := map[message.Addr]string{} // the names from format 5
	for _, n := range d.Names {
		if n.Tag == 0 {
			untagged[n.Address] = n.Name
		}
	}
	found := map[message.Addr]string{}
	asked := make([]message.Name, len(addresses))
	for i, a := range addresses {
		asked[i].Address = a
		if name := untagged[a]; name != "" {
			found[a] = name
		}
	}

	// The tagged names are stored with their allocations, so ask the company of each address.
	groups := byCompany(d, asked)
	var mu sync.Mutex // guards found
	err := wait.Each(slices.Collect(maps.Keys(groups)), func(c message.CompanyID) error {
		for batch := range slices.Chunk(groups[c], message.MaxNameBatch) {
			reply, err := nc.askTags(ctx, d, c, message.TagsNames, batch...)
			if err == nil {
				batch, err = message.ParseNames(reply.Data)
			}
			if err != nil {
				return err
			}

			mu.Lock()
			for _, n := range batch {
				found[n.Address] = n.Name
			}
			mu.Unlock()
		}
		return nil
	})
	return found, err
}
