package company

import (
	"cmp"
	"strings"

	"dmalloc/message"
)

// A short request can cause much work: an edit rewrites its whole document, and a check of 45 bytes hashes a megabyte. The size
// limit of a log entry therefore bounds neither the time nor the memory that applying it takes. These limits do.
//
//	BUDGET1  From format 6 on, an entry that has used up its work budget refuses further transactions and edits with Busy.
//	BUDGET2  The edit reports of one entry take bounded memory. Reports are not replicated state.

const (
	// maxEntryWork is the work budget of one entry, in bytes read or hashed. The request that crosses it still completes.
	maxEntryWork = 16 << 20
	// maxEntryReports is how many bytes of edit reports an entry keeps where the work budget does not limit them.
	maxEntryReports = 16 << 20
	// baseRequestWork is the work that one request may cause in addition to checking the whole company twice.
	baseRequestWork = 64 << 20
	// largeRequestWork replaces it from format 8 on. A packed cluster (docs/design/membership.md) fills one company before it uses
	// the next, so one company must accept what would otherwise be spread over three. The company's weight multiplies it.
	largeRequestWork = 3 * baseRequestWork
	// keyWork is the work of hashing one key of a range.
	keyWork = 128
)

// usage is what one entry has used so far.
type usage struct {
	index   uint64 // the entry's index
	work    uint64 // the same on all replicas, because it decides results
	reports int    // bytes of reports that were kept, and of documents that were read to rebuild one
}

// usage returns the usage of the entry that is being applied. The first call during each entry resets it.
func (c *Company) usage() *usage {
	u := &c.tables.usage
	if u.index != c.index {
		*u = usage{index: c.index}
	}
	return u
}

// chargeWork adds the work of a request to its entry, or refuses the request: BUDGET1.
func (c *Company) chargeWork(e *entry, items []message.Item) *Result {
	if !e.rules.workBudget {
		return nil
	}
	work, refused := c.checkBudget(e, items)
	c.usage().work += work
	return refused
}

// checkBudget returns the work of a request, or a refusal if the request or its entry would exceed the budget.
func (c *Company) checkBudget(e *entry, items []message.Item) (uint64, *Result) {
	work := c.workOf(items)

	base := uint64(baseRequestWork)
	if e.rules.largeWork {
		base = largeRequestWork
	}
	wholeCompany := c.used + keyWork*uint64(c.tables.keys.Len()) // the work of checking all bytes and keys
	limit := base*uint64(e.Weight) + 2*wholeCompany
	if work > limit {
		return 0, wrong("the transaction checks %s in company %s, and the limit is %s; nothing was done, read each byte and key only once, or use several transactions",
			message.SizeText(work), c.cfg.ID, message.SizeText(limit))
	}

	// The test counts only earlier requests, so the first request of an entry always proceeds. A configured threshold, if there
	// is one, replaces maxEntryWork.
	if c.usage().work >= cmp.Or(uint64(c.thresholds.EntryWorkBytes), maxEntryWork) {
		r := refuse(message.Busy, "company %s "+overBudget, c.cfg.ID)
		return 0, &r
	}
	return work, nil
}

// overBudget ends the text of the refusal of BUDGET1.
const overBudget = "is busy with other large edits or transactions; nothing was changed; try again"

// IsOverBudget reports whether a request was refused only because others had used up the work budget of its entry.
func (r *Result) IsOverBudget() bool {
	return r.Code == message.Busy && strings.HasSuffix(r.Text, overBudget)
}

// workOf estimates the work that items cause beyond their own length.
func (c *Company) workOf(items []message.Item) (work uint64) {
	for i := range items {
		switch x := &items[i]; x.Kind {
		case message.CheckBytes:
			work += x.Size
		case message.CheckKeys: // Size is the number of keys to check
			work += keyWork * min(x.Size, uint64(c.tables.keys.Len()))
		case message.DropKeys:
			work += dropKeysWork
		case message.EditKey:
			if k, found := c.tables.keys.Find(x.Key); found {
				// The document is rewritten once, and each change in the edit may shift the list of the document's entries. The
				// cost of that is estimated from the product of the two sizes, each of them capped.
				editSize := min(uint64(len(x.Data)), 4<<10)
				shifted := min(k.Size(), 16<<10)
				work += k.Size() + editSize*shifted/16
			}
		}
	}
	return work
}

// admit charges a transaction to its entry and then evaluates its checks.
func (c *Company) admit(e *entry, m *message.Message, items []message.Item) *Result {
	if refused := c.chargeWork(e, items); refused != nil {
		return refused
	}
	return c.validateItems(e.rules, m, items)
}

// limitReport returns as much of the report of an edit as its entry may keep: BUDGET2. The report is the part of the reply that tells
// the client what the edit did. All of it is kept, because the work budget has counted the document, and a report is hardly
// larger. An owner at which no client waits keeps none. That covers the replay of entries from before the work budget.
func (c *Company) limitReport(e *entry, report []byte) []byte {
	if e.NoWaiter {
		return nil
	}
	c.usage().reports += len(report)
	return report
}
