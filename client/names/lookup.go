package names

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/plan"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Named returns the address of the allocation with a name. The lookup is linearizable, because an outdated address could
// belong to another allocation. NotAllocated means that nothing has this name. Under an idempotency key, retries get the first
// result, or TooOld if the allocation's company has been restored or recovered since.
//
// If ctx is from client.WithRestoreFence, its later requests for the allocation's bytes check that it still has the name.
func (nc NameClient) Named(ctx context.Context, name string) (message.Addr, error) {
	untagged := false // the name is from format 5, so the company cannot check it
	lookup := func() (pinned, *message.Company, error) {
		found, err := nc.lookup(ctx, name)
		if err != nil {
			return pinned{}, nil, fmt.Errorf("look up the name %s: %w", message.Quote(name), err)
		}
		plan.NoteName(ctx, nc.b.Directory(), found.home)
		if found.Address == 0 {
			return pinned{}, nil, message.Errorf(message.NotAllocated,
				"name %s does not exist; run `name ls` to list the names", message.Quote(name))
		}
		untagged = !found.tagged
		return pinned(found.Reference), found.home, nil
	}

	r, err := idempotency.PinLookup(ctx, nc.b, "name "+name, lookup)
	if err == nil && !untagged {
		r.Name = name
		byname.From(ctx).Add(message.Reference(r))
	}
	return r.Address, err
}

// lookupResult is what a lookup has found. Its Address is 0 if nothing has the name.
type lookupResult struct {
	message.Reference
	home   *message.Company // the company that has confirmed it; nil for a snapshot
	tagged bool             // that company stores the name
}

// lookup finds a name in the snapshot of ctx, by a hint, or in the index.
func (nc NameClient) lookup(ctx context.Context, name string) (lookupResult, error) {
	if p := nc.b.Snapshot(ctx); p != nil {
		a, err := p.Named(name)
		return lookupResult{Reference: uncheckable(message.Name{Name: name, Address: a})}, err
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

// shouldRetry reports whether a lookup that failed with err must be repeated. If so, it waits for pollBackoff.Max first.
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
	if len(page.entries) == 0 || page.entries[0].Name != name {
		if page.reindexing {
			return lookupResult{}, errReindexing
		}
		return lookupResult{}, nil
	}

	if err := scope.Refuse(ctx); err != nil {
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

// errReindexing is Stale, so that the caller reads again.
var errReindexing = message.Errorf(message.Stale, "the directory is still loading the names after a restore or recovery; "+
	"run `companies` to check that all companies have a leader, then try again")

// explainWait turns the error of a lookup that ran out of time while it was polling into a timeout.
func explainWait(err error) error {
	if message.CodeOf(err) == message.Stale {
		return message.Errorf(message.Timeout, "%v", err)
	}
	return err
}

// indexPage is a run of consecutive entries of the directory. Their tags have not been checked.
type indexPage struct {
	entries    []message.Name
	dir        *message.Directory // has the generations to which the entries belong
	reindexing bool               // entries may be missing
}

// readIndex reads at most limit entries, starting at the name from, linearizably. Stale means that it must be called again.
func (nc NameClient) readIndex(ctx context.Context, from string, limit int) (page indexPage, err error) {
	page.dir = nc.b.Directory()
	if !directory.HasTags(page.dir) {
		page.dir, err = nc.b.Decided(ctx)
		if err != nil {
			return page, err
		}
	}
	if !directory.HasTags(page.dir) { // in format 5, the current directory contains all names
		page.entries = pageOf(page.dir.Names, from, limit)
		return page, nil
	}

	m := message.New(message.NAMES)
	m.Data = []byte(from[:min(len(from), message.MaxNameLen+1)])
	m.Value = uint64(limit)
	reply, err := rpc.Ask(ctx, nc.b, 0, m)
	if err != nil {
		return page, err
	}
	page.reindexing = reply.NamesReply().Reindexing
	page.entries, err = message.ParseNames(reply.Data)
	if err != nil {
		return page, err
	}

	// page.dir must have the entries' companies, in the generations to which the entries belong. Otherwise, fetch the current one.
	generations := reply.NamesReply().Generations
	unknownCompany := func(n message.Name) bool { return n.Tag != 0 && rpc.CompanyIn(page.dir, n.Address) == nil }
	if generations == page.dir.Generations() && !slices.ContainsFunc(page.entries, unknownCompany) {
		return page, nil
	}
	page.dir, err = nc.b.Decided(ctx)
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
	ctx = multistep.Begin(ctx)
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

	var ended []message.Name
	if p := nc.b.Snapshot(ctx); p != nil {
		err = p.LoadNames()
		names = pageOf(p.Record.Names, from, limit)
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
		names[i].Tag = 0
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
			check, cancel := rpc.WithTimeout(ctx, nc.b, listTimeout)
			ended, err = Ended(check, nc, page.dir, page.entries)
			cancel()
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
	if p := nc.b.Snapshot(ctx); p != nil {
		return p.NamesOf(addresses)
	}
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}

	d := nc.b.Directory()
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
	if !directory.HasTags(d) {
		return found, nil
	}

	// Each company stores the other names of its allocations.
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
