package raftstate

import (
	"context"
	"encoding/json"
	"slices"

	"dmalloc/election"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/tables"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// maxOperations limits the lines in a reply to LOG.
const maxOperations = 10_000

// answerLog serves LOG: either the operations that the node has applied, or the Raft state of one replica.
func (s *Server) answerLog(m *message.Message, reply service.Reply) {
	service.Query(s.host, m, reply, service.QueryTimeout, func(context.Context) (any, error) {
		q := m.LogRequest()
		if q.Raft {
			return s.replica(m)
		}
		lines := s.cfg.Operations(m.Company, q.AllCompanies, int(min(q.Count, maxOperations)))
		for i := range lines {
			if q.Details {
				nameKey(s.host.Directory(), &lines[i])
			} else {
				lines[i].AppliedUS = 0 // it is one of the details
			}
		}
		return lines, nil
	})
}

// nameKey sets the table name and the readable key of a line from its stored key. That is the table's ID of message.TableID
// bytes, one byte for the kind of key, and the rest. Only a user's key, of the kind TableKeys, has a readable form. A line of a
// dropped table stays unchanged.
func nameKey(d *message.Directory, l *message.LogLine) {
	t := raftlog.TableOf(d, l.StoredKey)
	if t == nil {
		return
	}
	l.Table = t.Name
	if key := l.StoredKey[message.TableID:]; key != "" && key[0] == message.TableKeys {
		if kind, err := tables.ParseKey(t.Key); err == nil {
			l.Key, _ = kind.Text([]byte(key[1:]))
		}
	}
}

// replica returns the Raft state of this node's replica of a company.
func (s *Server) replica(m *message.Message) (x raftlog.Replica, err error) {
	var q raftlog.Query
	err = json.Unmarshal(m.Data, &q)
	if err != nil || q.Tail < 0 || max(q.Tail, len(q.Indexes)) > raftlog.MaxEntries {
		return x, message.Errorf(message.InvalidArgument,
			"invalid query for a Raft log: expected JSON that selects at most %d entries", raftlog.MaxEntries)
	}

	r, d := s.host.Replica(m.Company), s.host.Directory()
	if r == nil {
		return raftlog.Replica{Node: s.host.ID(), Role: raftlog.Unknown, State: raftlog.NotRunning}, nil
	}

	x = r.Inspect(q, d)
	c := d.Company(m.Company)
	isJoining := func(o message.Owner) bool { return o.Replica == r.Replica && o.Joining }
	// Refine what Raft reports: a joining owner is a learner, and a replica that knows no leader may have been the leader
	// itself.
	switch {
	case x.Role == raftlog.Leader:
	case c != nil && slices.ContainsFunc(c.Owners, isJoining):
		x.Role = raftlog.Learner
	case x.Leader == nil:
		s.View(func(h *election.History) {
			// It has stepped down if it led the current term in this process. An earlier tenure ended with a restart instead.
			x.SteppedDown = slices.ContainsFunc(h.History(m.Company), func(t message.Tenure) bool {
				return t.Term == x.Term && t.Leader == x.Node && t.FromMS >= s.startMS
			})
		})
	}
	return x, nil
}
