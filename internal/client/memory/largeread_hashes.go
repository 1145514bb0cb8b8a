package memory

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"

	"dmalloc/internal/client/commit"
	"dmalloc/message"
)

// This file validates a large read during a rolling upgrade from a format before message.CatchUpFormat. The companies compare the
// hashes of the pieces with their memory, as for a read-only transaction.

// maxHashedPieces limits the checks in one LOOK, because a company applies no changes while it hashes.
const maxHashedPieces = 32

// pieceHashes collects the checks of the pieces that were read. It is safe for concurrent use.
type pieceHashes struct {
	mu     sync.Mutex
	groups []hashGroup
}

// hashGroup is the content of one LOOK.
type hashGroup struct {
	company message.CompanyID
	pieces  int
	items   []byte
}

// add records that x had these bytes.
func (s *pieceHashes) add(x extent, data []byte) {
	if x.Size > message.MaxPlain {
		sum := sha256.Sum256(data)
		data = sum[:]
	}
	check := message.Item{Kind: message.CheckBytes, Address: x.Backing, Of: x.Txn, Size: x.Size, Data: data}

	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.groups, func(g hashGroup) bool { return g.company == x.Company && g.pieces < maxHashedPieces })
	if i < 0 {
		i = len(s.groups)
		s.groups = append(s.groups, hashGroup{company: x.Company})
	}
	s.groups[i].pieces++
	s.groups[i].items = message.AppendItem(s.groups[i].items, &check)
}

// validate fails with errTorn unless all checks hold at one instant. A single LOOK shows that by itself. Several do if they hold in
// two consecutive rounds, and each reports the same last change in both.
func (s *pieceHashes) validate(ctx context.Context, mc *Client) error {
	s.mu.Lock()
	groups := slices.Clone(s.groups)
	s.mu.Unlock()

	var before []uint64
	for range commit.MaxValidationRounds {
		var now []uint64
		for _, g := range groups {
			m := message.New(message.LOOK)
			m.Data = g.items
			answer, err := mc.Ask(ctx, g.company, m)
			if code := message.CodeOf(err); code == message.Conflict || code == message.Elsewhere {
				return errTorn
			}
			if err != nil {
				return err
			}
			now = append(now, answer.Index)
		}
		if len(groups) == 1 || slices.Equal(before, now) {
			return nil
		}
		before = now
	}
	return errTorn
}
