package quorum

import (
	"encoding/json"
	"fmt"
	"slices"

	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

const evidenceBlob = "liars" // the name of the blob that holds the evidence

// handleLiars serves REGLIARS, which lists, adds or removes evidence that a member has lied. m.Value says which of the three to
// do. A node verifies evidence before storing it, and keeps at most one piece for each member.
func (k *Server) handleLiars(m *message.Message, reply func(*message.Message)) {
	s := k.signing
	config := k.Registers()

	// Verify new evidence. Convicts fails unless it proves a lie of the accused member, and otherwise describes the lie.
	var e signed.Evidence
	if m.Value == message.LiarsAccuse {
		var offense string
		err := json.Unmarshal(m.Data, &e)
		if err == nil {
			offense, err = s.trust.Load().Convicts(&e)
		}
		if err != nil {
			reply(m.Answer(message.InvalidArgument, err.Error()))
			return
		}
		k.cfg.Log.Warn("a register replica was caught lying", "member", e.Member, "what", offense)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	// Drop the evidence against former members, and against the node that the request forgives.
	all := slices.DeleteFunc(slices.Clone(s.evidence), func(x signed.Evidence) bool {
		isMember := slices.Contains(config.Members, x.Member) || slices.Contains(config.Next, x.Member)
		if !isMember {
			return true
		}
		return m.Value == message.LiarsForgive && uint64(x.Member.Node) == m.LiarsRequest().Node
	})

	switch m.Value {
	case message.LiarsList:
		a := m.Answer(message.Done, "")
		a.Data = message.JSON(all)
		reply(a)
		return
	case message.LiarsAccuse:
		alreadyAccused := slices.ContainsFunc(all, func(x signed.Evidence) bool { return x.Member == e.Member })
		if alreadyAccused {
			reply(m.Answer(message.Done, ""))
			return
		}
		all = append(all, e)
	case message.LiarsForgive:
		// The evidence was dropped above.
	default:
		reply(m.Answer(message.InvalidArgument, fmt.Sprintf("unknown REGLIARS step %d", m.Value)))
		return
	}

	// Save the changed list, and reply when it is durable.
	s.evidence = all
	k.store.PutBlob(evidenceBlob, message.JSON(all), func(err error) {
		if err != nil {
			reply(m.Fail(err))
			return
		}
		reply(m.Answer(message.Done, ""))
	})
}
