package fence

import (
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/service"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// releaseTimeout is how long a reply waits for a new connection's client to say which release it is.
const releaseTimeout = 5 * time.Second

// AddKey is for clients from before format 7, which do not say that a request has an idempotency key. It marks such a request by
// setting m.Attempt, as a current client would. The company then remembers the key even after it has evicted the reply (FENCE5).
//
// An old client sends each keyed request under a client ID of its own. So m.Low, the number of that ID's oldest unanswered
// request, is always 1, and that identifies the requests that may be keyed.
func (g *Guard) AddKey(from transport.Peer, m *message.Message) {
	mayBeKeyed := m.Low == 1 && m.Attempt == (message.Attempt{}) && from.Role != transport.RoleNode
	// AtMostOnce is false for the operations that are safe to apply twice. Older data formats have no Attempt.
	if !mayBeKeyed || !evicted.AtMostOnce(m.Op) || g.host.Directory().Format() < message.AttemptFormat {
		return
	}

	// The company tracks evicted keys separately for each caller, which here is the sender's host.
	host, _, _ := net.SplitHostPort(from.Address)
	m.Attempt = message.Attempt{
		Key: evicted.KeyOf(m.Client),
		ID:  evicted.NewID(rand.Uint32(), evicted.CallerOf(host)),
	}
}

// ForClient wraps the reply to a client's request, and replaces one that an old client would misread with a refusal (FENCE4). An
// old client is one that cannot follow keys that have moved to another company.
//
// The node asks each client for its release (version) with a FORMAT request. release.Known is closed when the answer arrives, and
// release.Old is false until then. release is nil if the client was not asked.
func (g *Guard) ForClient(release *transport.Release, m *message.Message, reply service.Reply) service.Reply {
	if release == nil || isCurrent(release) {
		return reply
	}
	return func(a *message.Message) {
		if !g.misleads(m, a) {
			reply(a)
			return
		}
		// A redirect (Elsewhere) does no harm to an old client, which only reports a less helpful error. So pass it on if the
		// client's release is still unknown.
		if a.Status == message.Elsewhere && !release.Old() {
			reply(a)
			return
		}

		// Wait in the background for the client's release, with a copy of the reply.
		own := *a
		g.host.Go(func() {
			select {
			case <-release.Known:
			case <-time.After(releaseTimeout):
			case <-g.host.Context().Done():
			}

			switch {
			case isCurrent(release): // send the reply unchanged
			case !release.Old(): // still unknown
				m.AnswerTo(&own, message.Unavailable, "keys have moved, and the client has not answered FORMAT, so it may not be able to follow them; nothing was changed")
			default:
				m.AnswerTo(&own, message.Unsupported, "keys have moved to other companies, and this program was built with a dmalloc client that cannot follow them; "+
					"nothing was changed; rebuild the program with a current version of dmalloc")
			}
			reply(&own)
		})
	}
}

// isCurrent reports whether the client is known to be able to follow moved keys.
func isCurrent(r *transport.Release) bool {
	select {
	case <-r.Known:
		return !r.Old()
	default:
		return false
	}
}

// misleads reports whether a reply involves moved keys. An old client would not follow a redirect, would take a document that has
// left a company for removed, and would look for a snapshot's keys in the wrong companies.
func (g *Guard) misleads(m, a *message.Message) bool {
	switch {
	case a.Status == message.Elsewhere:
		return a.Address == 0 // a redirect with an address concerns an allocation, and not a key
	case a.Op != message.OK || a.Status != message.Done: // a failure
		return false
	case m.Op == message.FEED: // a change feed misleads if it reports a moved document, or if any namespace has moved
		rows, _ := message.ParseFeedRows(a.Data)
		movedDocument := func(r message.FeedRow) bool { return r.Cause == message.CauseMoved && g.isNamespace(r.Key) }
		movedNamespace := func(t message.Table) bool { return t.Pager != nil && t.Moves > 0 }
		if slices.ContainsFunc(rows, movedDocument) {
			return true
		}
		return slices.ContainsFunc(g.host.Directory().Tables, movedNamespace)
	case m.Op == message.FETCH && len(m.Data) == len(image.Name{}): // a request for one chunk, which may be a snapshot's manifest
		pieces, _ := image.ParsePieces(a.Data)
		return slices.ContainsFunc(pieces, func(p image.Piece) bool {
			record, _, _ := past.Parse(p) // any other chunk yields no tables
			return slices.ContainsFunc(record.Tables, func(t message.Table) bool { return t.Moves > 0 })
		})
	}
	return false
}

// isNamespace reports whether a key may belong to a namespace of documents, which is a table with a Pager. The key of an unknown
// table counts as such.
func (g *Guard) isNamespace(key []byte) bool {
	t := g.tables().byID[string(key[:min(len(key), message.TableID)])]
	return t == nil || t.Pager != nil
}
