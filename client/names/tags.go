package names

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/client/internal/scope"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// An entry of the directory counts only while its company has the entry's tag: see section 23 of package message.

// maxPollInterval is the longest interval at which an undecided tag is polled.
const maxPollInterval = 50 * time.Millisecond

// Ended returns those of the names in d whose allocations no longer exist. It waits for tags that are undecided. With an
// error, the result covers only the companies that answered. Stale means that a company was restored or recovered after d was read.
func Ended(ctx context.Context, nc NameClient, d *message.Directory, names []message.Name) (ended []message.Name, err error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	for delay := time.Millisecond; ; delay = min(2*delay, maxPollInterval) {
		more, undecided, err := nc.tagStates(ctx, d, names)
		if ended, names = append(ended, more...), undecided; err != nil || len(names) == 0 {
			return ended, err
		}
		if !wait.Sleep(ctx, delay) {
			return ended, message.Errorf(message.Timeout, "the allocation named %s is still being created or freed; try again", names[0].Name)
		}
	}
}

// tagStates asks each company once about the tags of names. Entries from format 5 have no tag, and count as they are.
func (nc NameClient) tagStates(ctx context.Context, d *message.Directory, names []message.Name) (ended, undecided []message.Name, err error) {
	byCompany := map[message.CompanyID][]message.Name{}
	for _, n := range names {
		if c, ok := n.Address.Company(); n.Tag != 0 && ok && d.Company(c) != nil {
			byCompany[c] = append(byCompany[c], n)
		}
	}
	var mu sync.Mutex // guards the results
	err = wait.Each(slices.Collect(maps.Keys(byCompany)), func(c message.CompanyID) error {
		m := message.New(message.TAGS)
		m.Data = message.JSON(byCompany[c])
		a, err := nc.b.Do(ctx, c, m)
		switch {
		case err != nil:
			return err
		case a.Status != message.Done:
			return a.Err()
		case message.GenerationOf(a.Index) != d.Company(c).Generation:
			return message.Errorf(message.Stale, "company %s was restored or recovered during a name lookup; try again", c)
		case len(a.Data) != len(byCompany[c]):
			return message.Errorf(message.Internal, "company %s was queried for %d names, but returned %d results", c, len(byCompany[c]), len(a.Data))
		}
		mu.Lock()
		defer mu.Unlock()
		for i, n := range byCompany[c] {
			switch message.TagState(a.Data[i]) {
			case message.TagEnded:
				ended = append(ended, n)
			case message.TagUndecided:
				undecided = append(undecided, n)
			}
		}
		return nil
	})
	return ended, undecided, err
}

// namesExcept returns a copy of names without the omitted ones.
func namesExcept(names, omitted []message.Name) []message.Name {
	return slices.DeleteFunc(slices.Clone(names), func(n message.Name) bool { return slices.Contains(omitted, n) })
}

// InSnapshot returns the names of the allocations in the companies of a snapshot, while these are held. Nothing that is undecided
// can be decided during the hold, and the snapshot omits such allocations.
func InSnapshot(ctx context.Context, nc NameClient, d *message.Directory, companies []message.Company) ([]message.Name, error) {
	held := slices.DeleteFunc(slices.Clone(d.Names), func(n message.Name) bool {
		id, _ := n.Address.Company()
		return !slices.ContainsFunc(companies, func(c message.Company) bool { return c.ID == id })
	})
	ended, undecided, err := nc.tagStates(ctx, d, held)
	return namesExcept(d.Names, append(ended, undecided...)), err
}
