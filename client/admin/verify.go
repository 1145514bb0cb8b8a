package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file checks that the replicas of a company have the same state. Each owner hashes its state into a tree of checksums with
// three levels: the root, parts (groups of pages), and pages. Checksums are comparable only if they are from the same log index,
// and the company keeps applying writes, so the client asks all owners to hash an index that is slightly in the future. If the
// roots differ, it descends the trees of two owners to find the first page that differs.

// Verified is the result of comparing the replicas of one company.
type Verified struct {
	Company message.CompanyID `json:"company"`
	Index   uint64            `json:"index"`             // the log index at which the replicas were compared
	Root    string            `json:"root"`              // the root checksum that most owners have
	Owners  []message.NodeID  `json:"owners"`            // the owners that have it
	Differ  []message.NodeID  `json:"differ,omitempty"`  // the owners that have another one
	Page    *message.Addr     `json:"page,omitempty"`    // the first page that differs, if it was found
	Missing string            `json:"missing,omitempty"` // which owners were not compared, and why
	Wrong   string            `json:"wrong,omitempty"`   // describes the difference; empty if all compared replicas are equal
}

const (
	applyWaitMS       = 300 // how long an owner waits to reach the requested index before it reports its current one
	maxVerifyAttempts = 8
)

// Verify checks that the replicas of a company are identical by comparing their checksums at one log index. If all is set,
// it checks every company. The results report differences and unreachable owners; an error means that nothing could be
// compared. It reads all data without blocking writers, and waits for as long as the owners make progress.
func (ac AdminClient) Verify(ctx context.Context, company message.CompanyID, all bool) ([]Verified, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	d := ac.rpc.CurrentDirectory(ctx)
	if !all && d.Company(company) == nil {
		return nil, noSuchCompany(d, company)
	}

	var out []Verified
	for i := range d.Companies {
		if all || d.Companies[i].ID == company {
			wait.Report(ctx, "company %s", d.Companies[i].ID)
			out = append(out, ac.verifyCompany(ctx, &d.Companies[i]))
		}
		if err := ctx.Err(); err != nil {
			if len(out) > 0 && out[len(out)-1].Missing != "" { // say which owner the time was spent on
				last := out[len(out)-1]
				err = fmt.Errorf("company %s: %s: %w", last.Company, last.Missing, err)
			}
			return nil, err
		}
	}
	return out, nil
}

// checksums holds, for one company, each owner's checksums or the reason why they are missing.
type checksums struct {
	sums    map[message.NodeID]message.Sums // of the owners that have finished hashing
	missing map[message.NodeID]string       // why an owner has failed; one that collectChecksums has stopped is in neither map
	indexes []uint64                        // the distinct log indexes at which the owners have captured their state, hashed or not
}

// verifyCompany collects checksums until all owners that answer report the same log index, or the attempts run out, and
// compares them.
func (ac AdminClient) verifyCompany(ctx context.Context, c *message.Company) Verified {
	var (
		from  uint64      // the index that is requested; at first 0, for whichever index each owner is at
		ahead = uint64(8) // how far that is ahead of the newest applied index
	)
	for try := 1; ; try++ {
		last := try == maxVerifyAttempts
		got := ac.collectChecksums(ctx, c, from, last)
		if sameIndex := len(got.indexes) < 2; sameIndex || last || ctx.Err() != nil {
			return ac.compareChecksums(ctx, c, got)
		}

		// Under load the owners are at different indexes, so request one that none has reached yet, but all will reach soon. An
		// owner that has already passed the requested index, or does not reach it within applyWaitMS, captures its state at
		// another one. The reported indexes therefore show whether ahead was too small or too large.
		slices.Sort(got.indexes)
		n := len(got.indexes)
		highest, secondHighest := got.indexes[n-1], got.indexes[n-2]
		switch {
		case from == 0: // the first attempt says nothing about the distance
		case secondHighest >= from: // two different indexes are at or after from, so an owner had already passed it
			ahead *= 4
		case highest < from: // none reached it
			ahead = max(1, ahead/4)
		}
		from = max(highest, ac.newestApplied(ctx, c, got)) + ahead
	}
}

// newestApplied returns the highest index that an owner has applied by now. It skips the owners that are in got.missing.
func (ac AdminClient) newestApplied(ctx context.Context, c *message.Company, got checksums) (index uint64) {
	var mu sync.Mutex
	_ = wait.Each(c.OwnerNodes(), func(n message.NodeID) error {
		if got.missing[n] != "" {
			return nil
		}
		for _, r := range ac.rpc.NodeStatus(ctx, n).Replicas {
			if r.Company == c.ID {
				mu.Lock()
				index = max(index, r.Applied)
				mu.Unlock()
			}
		}
		return nil
	})
	return index
}

// errIndexesDiffer ends the work of an owner whose checksums could not be compared.
var errIndexesDiffer = errors.New("the owners are at different indexes")

// collectChecksums asks all owners for their checksums at the log index from. Each owner first captures its state at some index,
// which it reports, and then hashes that state. Checksums from different indexes cannot be compared, and hashing reads all data.
// So collectChecksums stops the owners as soon as their indexes differ, unless finish is set, as it is for the last attempt.
func (ac AdminClient) collectChecksums(ctx context.Context, c *message.Company, from uint64, finish bool) checksums {
	var (
		mu sync.Mutex // guards got and hashed
		wg sync.WaitGroup
	)
	got := checksums{sums: map[message.NodeID]message.Sums{}, missing: map[message.NodeID]string{}}
	captured := func(index uint64) { // records an owner's index, which is 0 until it has captured its state
		if index != 0 && !slices.Contains(got.indexes, index) {
			got.indexes = append(got.indexes, index)
		}
	}
	hashed := map[message.NodeID]uint64{} // the bytes that each unfinished owner has read so far

	for _, o := range c.Owners {
		if o.Joining {
			continue
		}
		wg.Go(func() {
			// observe receives the owner's reports of progress. In each, Index is that of the captured state, and Value is the
			// number of bytes hashed so far. An error from observe stops the owner's work.
			observe := func(progress *message.Message) error {
				mu.Lock()
				defer mu.Unlock()
				captured(progress.Index)
				indexesDiffer := len(got.indexes) > 1 && progress.Index != 0
				if indexesDiffer && !finish {
					return errIndexesDiffer
				}
				hashed[o.Node] = progress.Value
				slowest := slices.Min(slices.Collect(maps.Values(hashed)))
				wait.Report(ctx, "company %s: %s checked", c.ID, message.RoughSize(slowest))
				return nil
			}
			sums, err := ac.fetchChecksums(ctx, o.Node, c.ID, from, message.VerifyRoot, observe)

			mu.Lock()
			defer mu.Unlock()
			delete(hashed, o.Node)
			switch {
			case err == nil:
				got.sums[o.Node] = sums
				captured(sums.Index)
			case !errors.Is(err, errIndexesDiffer):
				got.missing[o.Node] = err.Error()
			}
		})
	}
	wg.Wait()
	return got
}

// fetchChecksums returns one level of a replica's checksum tree at a log index. observe receives the reports of progress.
func (ac AdminClient) fetchChecksums(
	ctx context.Context, node message.NodeID, c message.CompanyID, index, level uint64, observe func(*message.Message) error,
) (sums message.Sums, err error) {
	if level == message.VerifyRoot { // probe first, so that a dead or paused node does not use up the timeout
		probe, err := ac.rpc.Call(ctx, node, message.New(message.TEST), rpc.StatusWait)
		if err != nil || probe.Status != message.Done {
			return sums, message.Errorf(message.Unavailable, "node %s is unreachable", node)
		}
	}

	m := newTask(message.VERIFY)
	m.Company = c
	m.Index = index
	message.Set(m, message.VerifyRequest{Level: level, WaitMS: applyWaitMS})
	// Start the work. finishTask then polls for its result.
	reply, err := ac.rpc.Call(ctx, node, m, stallTimeout)
	reply, err = ac.finishTask(ctx, m, reply, err, observe)
	if err == nil {
		err = json.Unmarshal(reply.Data, &sums)
	}
	if err != nil {
		return sums, fmt.Errorf("node %s: %w", node, err)
	}
	return sums, nil
}

// compareChecksums compares the owners that are at the most common log index.
func (ac AdminClient) compareChecksums(ctx context.Context, c *message.Company, got checksums) Verified {
	v := Verified{Company: c.ID, Owners: []message.NodeID{}}
	ownersAt := map[uint64]int{}
	for _, sums := range got.sums {
		ownersAt[sums.Index]++
	}
	for index, n := range ownersAt {
		winsTie := n == ownersAt[v.Index] && index > v.Index
		if n > ownersAt[v.Index] || winsTie {
			v.Index = index
		}
	}

	// Group the owners at that index by their root checksum.
	roots := map[string][]message.NodeID{}
	var missing []string
	for _, n := range c.OwnerNodes() {
		sums, ok := got.sums[n]
		switch {
		case ok && sums.Index == v.Index:
			roots[sums.Root] = append(roots[sums.Root], n)
		case ok:
			missing = append(missing, fmt.Sprintf("node %s is at index %s, not %s",
				n, message.IndexText(sums.Index), message.IndexText(v.Index)))
		case got.missing[n] != "":
			missing = append(missing, got.missing[n])
		}
	}
	v.Missing = strings.Join(missing, "; ")

	// The largest group is the reference, and all other owners differ.
	for root, nodes := range roots {
		winsTie := len(nodes) == len(v.Owners) && root < v.Root
		if len(nodes) > len(v.Owners) || winsTie {
			v.Root = root
			v.Owners = nodes
		}
	}
	for root, nodes := range roots {
		if root != v.Root {
			v.Differ = append(v.Differ, nodes...)
		}
	}
	slices.Sort(v.Differ)
	if len(v.Differ) > 0 {
		ac.describeDivergence(ctx, c, got, &v)
	}
	return v
}

// describeDivergence records in v which owners are wrong and where they first differ from the others.
func (ac AdminClient) describeDivergence(ctx context.Context, c *message.Company, got checksums, v *Verified) {
	where := "the difference can no longer be located"
	a, b := v.Owners[0], v.Differ[0]
	if got.sums[a].State != got.sums[b].State { // State is the checksum of everything but the pages
		where = "the difference is in allocations, transactions or stored replies"
	}
	if page, found := ac.firstDivergentPage(ctx, c, v.Index, a, b); found {
		v.Page = &page
		where = "the first difference is in the page at " + page.String()
	}

	if 2*len(v.Owners) > len(c.OwnerNodes()) {
		v.Wrong = fmt.Sprintf("company %s has diverged on %s at index %s, compared with the majority (%s): %s",
			c.ID, rpc.Nodes(v.Differ), message.IndexText(v.Index), rpc.Nodes(v.Owners), where)
		return
	}
	v.Wrong = fmt.Sprintf("company %s has diverged at index %s, and neither side is a majority (%s versus %s): %s",
		c.ID, message.IndexText(v.Index), rpc.Nodes(v.Owners), rpc.Nodes(v.Differ), where)
}

// firstDivergentPage descends the checksum trees of two owners to the first page that differs.
func (ac AdminClient) firstDivergentPage(
	ctx context.Context, c *message.Company, index uint64, a, b message.NodeID,
) (message.Addr, bool) {
	part, ok := ac.firstDivergentPart(ctx, c, index, message.VerifyParts, a, b)
	if !ok {
		return 0, false
	}
	pagesOfPart := message.VerifyPages + part // level VerifyPages+n asks for the checksums of the pages in part n
	page, ok := ac.firstDivergentPart(ctx, c, index, pagesOfPart, a, b)
	return c.Base + message.Addr(page*message.PageSize), ok
}

// firstDivergentPart returns the number of the first checksum, at one level of the tree, in which owners a and b differ.
func (ac AdminClient) firstDivergentPart(
	ctx context.Context, c *message.Company, index, level uint64, a, b message.NodeID,
) (uint64, bool) {
	ignore := func(*message.Message) error { return nil }
	x, err := ac.fetchChecksums(ctx, a, c.ID, index, level, ignore)
	if err != nil {
		return 0, false
	}
	y, err := ac.fetchChecksums(ctx, b, c.ID, index, level, ignore)
	if err != nil {
		return 0, false
	}
	return firstDifference(x.Parts, y.Parts)
}

// firstDifference returns the lowest number that is missing from one list or has different checksums in the two. Both lists
// are sorted by number.
func firstDifference(x, y []message.Sum) (uint64, bool) {
	for i := 0; i < len(x) || i < len(y); i++ {
		switch {
		case i >= len(x):
			return y[i].Number, true
		case i >= len(y):
			return x[i].Number, true
		case x[i] != y[i]:
			return min(x[i].Number, y[i].Number), true
		}
	}
	return 0, false
}
