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

// AddKey gives an Attempt to a request of a pre-format-7 client that may have an idempotency key (FENCE5). Such a client does not
// mark those requests, but it sends each step under a client ID of its own, and never raises Low above 1. That identifies them.
func (g *Guard) AddKey(from transport.Peer, m *message.Message) {
	mayBeKeyed := m.Low == 1 && m.Attempt == (message.Attempt{}) && from.Role != transport.RoleNode
	if !mayBeKeyed || !evicted.AtMostOnce(m.Op) || g.host.Directory().Format() < message.AttemptFormat {
		return
	}

	host, _, _ := net.SplitHostPort(from.Address)
	m.Attempt = message.Attempt{
		Key: evicted.KeyOf(m.Client),
		ID:  evicted.NewID(rand.Uint32(), evicted.CallerOf(host)),
	}
}

// ForClient wraps the reply to a client's request, and replaces one that an old client would misread with a refusal (FENCE4).
// release tells whether the client is old, once the client has answered that question. It is nil if the client was not asked.
func (g *Guard) ForClient(release *transport.Release, m *message.Message, reply service.Reply) service.Reply {
	if release == nil || isCurrent(release) {
		return reply
	}
	return func(a *message.Message) {
		if !g.misleads(m, a) {
			reply(a)
			return
		}
		// A redirect does no harm to an old client, which only reports a worse error. So it need not wait until the release is known.
		if a.Status == message.Elsewhere && !release.Old() {
			reply(a)
			return
		}

		own := *a
		g.host.Go(func() {
			select {
			case <-release.Known:
			case <-time.After(releaseTimeout):
			case <-g.host.Context().Done():
			}

			switch {
			case isCurrent(release):
			case !release.Old():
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
		return a.Address == 0 // otherwise it concerns an allocation
	case a.Op != message.OK || a.Status != message.Done:
		return false
	case m.Op == message.FEED:
		rows, _ := message.ParseFeedRows(a.Data)
		movedDocument := func(r message.FeedRow) bool { return r.Cause == message.CauseMoved && g.isNamespace(r.Key) }
		movedNamespace := func(t message.Table) bool { return t.Pager != nil && t.Moves > 0 }
		if slices.ContainsFunc(rows, movedDocument) {
			return true
		}
		return slices.ContainsFunc(g.host.Directory().Tables, movedNamespace)
	case m.Op == message.FETCH && len(m.Data) == len(image.Name{}): // a manifest is fetched alone
		pieces, _ := image.ParsePieces(a.Data)
		return slices.ContainsFunc(pieces, func(p image.Piece) bool {
			record, _, _ := past.Parse(p)
			return slices.ContainsFunc(record.Tables, func(t message.Table) bool { return t.Moves > 0 })
		})
	}
	return false
}

// isNamespace reports whether a key may belong to a namespace of documents. That of an unknown table may.
func (g *Guard) isNamespace(key []byte) bool {
	t := g.tables().byID[string(key[:min(len(key), message.TableID)])]
	return t == nil || t.Pager != nil
}
