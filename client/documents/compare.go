package documents

import (
	"context"
	"crypto/sha256"
	"encoding/hex"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// SameDocuments reports whether the documents of a namespace with IDs in [from, before) were, at one instant during the call,
// exactly those of rows, at those revs. An empty before means the end of the namespace. rows must be in ID order, and there may be
// as many as on a page of [DocumentClient.Documents]. The owners compare digests, so this is much cheaper than a listing.
//
// False does not prove a difference: it is also the result while documents in the range are moving to another company, or are locked
// by a transaction. It cannot be called in a transaction or a snapshot.
func (dc *DocumentClient) SameDocuments(
	ctx context.Context, ns, from, before string, rows []DocumentRow,
) (same bool, err error) {
	if err := scope.Refuse(ctx); err != nil {
		return false, err
	}
	if len(rows) > kv.MaxPage {
		return false, message.Errorf(message.InvalidArgument,
			"cannot compare %d documents at once: the limit is %d; split the range and compare each part", len(rows), kv.MaxPage)
	}

	err = dc.store.WithNamespace(ctx, ns, func(s *kv.Schema) (err error) {
		r := s.SpaceRange(kv.SpaceKeys) // the stored keys of all documents, narrowed below to [from, before)
		r.From, err = s.StoredBound(from)
		if err == nil && before != "" {
			r.Before, err = s.StoredBound(before)
		}
		if err != nil {
			return err
		}

		if r.Empty() {
			same = len(rows) == 0
			return nil
		}
		// Covering calls the function again, with more companies, if the namespace has spread beyond those in s.
		return dc.store.Covering(ctx, s, func(s *kv.Schema) (err error) {
			same, err = dc.matches(ctx, s, r, rows)
			return err
		})
	})
	return same && err == nil, err
}

// matches has each company check its share of rows. If s has an outdated placement, the shares are wrong and the result is false.
func (dc *DocumentClient) matches(ctx context.Context, s *kv.Schema, r kv.Range, rows []DocumentRow) (bool, error) {
	companies := s.CompanyIDs()
	shares := make([][]byte, s.Reach()) // the encoded rows, by company; Reach is above the ID of each company of the namespace
	counts := make([]uint64, s.Reach()) // their number, by company
	for _, row := range rows {
		key, err := storedKey(s, row.ID)
		if err != nil {
			return false, err
		}
		c := s.CompanyOf(key)
		if int(c) >= len(shares) {
			return false, nil
		}
		shares[c] = message.AppendRow(shares[c], key, row.Rev)
		counts[c]++
	}

	// Each company compares the digest with that of its own keys and versions in the range.
	checks := map[message.CompanyID][]byte{}
	for _, c := range companies {
		digest := sha256.Sum256(shares[c])
		check := message.Item{
			Kind:  message.CheckKeys,
			Route: s.Coverage(), // tells the company how many are asked, so that it can refuse if those are too few
			Key:   r.From,
			Last:  r.Before,
			Size:  counts[c] + 1, // one more key than expected, so that a new document after the last one is noticed
			Data:  digest[:],
		}
		checks[c] = message.AppendItem(nil, &check)
	}

	same, err := dc.store.ValidateReads(ctx, companies, checks) // true if all checks hold at one instant
	if message.CodeOf(err) == message.Conflict {
		return false, nil
	}
	return same, err
}

// PageETag returns the HTTP entity tag of a page of [DocumentClient.Documents]. It depends only on the IDs, the revs and next, so a
// client can compute it from the documents that it has.
func PageETag(rows []DocumentRow, next string) string {
	var row []byte
	sum := sha256.New()
	for _, r := range rows {
		row = message.AppendRow(row[:0], []byte(r.ID), r.Rev)
		sum.Write(row)
	}
	sum.Write(message.AppendRow(row[:0], []byte(next), 0))
	return `"` + hex.EncodeToString(sum.Sum(nil)[:16]) + `"`
}
