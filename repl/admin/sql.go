package admin

import (
	"regexp"
	"slices"

	"dmalloc/internal/command/listing"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// A node's page table has only the companies that the node stores. This file finds out whether that makes a result incomplete.

// SQL cannot read a table without spelling out its name. The tables that are not listed here describe the node itself (log and
// watches), or are complete on every node (nodes).
var (
	companyTables = regexp.MustCompile(`(?i)\b(companies|owners)\b`)                                  // have rows for every company
	dataTables    = regexp.MustCompile(`(?i)\b(extents|spans|blocks|allocations|leases|documents)\b`) // have none for an empty one
)

// uncoveredCompanies returns the companies whose rows the query of c may need, but whose current state the node does not have. It
// returns none if the user has asked for the part on one node.
func uncoveredCompanies(s *repl.Shell, c *repl.Call) (missing []message.CompanyID, err error) {
	needsAll := companyTables.MatchString(c.Tail)
	if c.OnNode || (!needsAll && !dataTables.MatchString(c.Tail)) {
		return nil, nil
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	ctx = listing.Optional(ctx) // the result has no notes about these requests
	known, err := s.Options.Heap.SQL(ctx, "select id, here from companies")
	if err != nil {
		return nil, err
	}
	all, err := s.Heap.Companies(ctx)
	if err != nil {
		return nil, err
	}

	for _, x := range all[1:] { // without the directory
		i := slices.IndexFunc(known.Rows, func(row []any) bool { return format.Plain(row[0]) == x.ID.String() })
		stored := i >= 0 && format.Plain(known.Rows[i][1]) == "1"
		// A company that has left the node may have left rows, and the usage of one without a leader is not certain.
		hasNoRows := !needsAll && i < 0 && x.Leader != nil && x.Used == 0
		if !stored && !hasNoRows {
			missing = append(missing, x.ID)
		}
	}
	return missing, nil
}
