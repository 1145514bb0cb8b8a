package stepping

import (
	"fmt"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

// MessageOf returns the message that an event is about.
func MessageOf(e trace.Event) raftlog.Message {
	return raftlog.Message{
		From:     e.From,
		To:       e.To,
		Kind:     string(e.Kind),
		Term:     e.Term,
		Index:    e.Index,
		Count:    e.Count,
		Commit:   e.Commit,
		LogTerm:  e.LogTerm,
		Rejected: e.Rejected,
		Text:     messageText(e),
	}
}

// messageText describes the Raft message of an event in one phrase.
func messageText(e trace.Event) string {
	term := message.TermText(e.Term)
	index := message.IndexText(e.Index)
	logTerm := message.TermText(e.LogTerm)
	answer := "grant"
	if e.Rejected {
		answer = "refuse"
	}

	switch e.Kind {
	case trace.Append:
		if e.Count == 0 {
			return fmt.Sprintf("empty append after %s (term %s); commit is %s", index, logTerm, message.IndexText(e.Commit))
		}
		previous := e.Index - e.Count // e.Index is the last of the e.Count entries
		entries := trace.Entries(previous+1, e.Index)
		return fmt.Sprintf("append %s (%s) after %s (term %s)", entries, e.EntryTerms(), message.IndexText(previous), logTerm)
	case trace.Ack:
		if e.Rejected {
			return fmt.Sprintf("reject the append after %s; its log ends at %s", index, message.IndexText(e.Last))
		}
		return "acknowledge entry " + index
	case trace.Heartbeat:
		return fmt.Sprintf("heartbeat in term %s; commit is %s", term, message.IndexText(e.Commit))
	case trace.HeartbeatAck:
		return "acknowledge the heartbeat"
	case trace.PreVote:
		return fmt.Sprintf("request a pre-vote for term %s; last is %s (term %s)", term, index, logTerm)
	case trace.Vote:
		return fmt.Sprintf("request a vote in term %s; last is %s (term %s)", term, index, logTerm)
	case trace.PreVoteReply:
		return answer + " the pre-vote"
	case trace.VoteReply:
		return answer + " the vote in term " + term
	case trace.Transfer:
		return "transfer the leadership"
	case trace.NewerTerm:
		return "report the newer term " + term
	}
	return "snapshot up to entry " + index
}
