package stepping

import (
	"fmt"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

// MessageOf returns the message that an event is about.
func MessageOf(e trace.Event) raftlog.Message {
	return raftlog.Message{From: e.From, To: e.To, Kind: string(e.Kind), Term: e.Term, Index: e.Index, Count: e.Count, Commit: e.Commit,
		LogTerm: e.LogTerm, Rejected: e.Rejected, Text: messageText(e)}
}

func messageText(e trace.Event) string {
	term, index, logTerm := message.TermText(e.Term), message.IndexText(e.Index), message.TermText(e.LogTerm)
	answer := map[bool]string{false: "grant", true: "refuse"}[e.Rejected]
	switch e.Kind {
	case trace.Append:
		if e.Count == 0 {
			return fmt.Sprintf("empty append after %s (term %s); commit is %s", index, logTerm, message.IndexText(e.Commit))
		}
		return fmt.Sprintf("append %s (%s) after %s (term %s)", trace.Entries(e.Index-e.Count+1, e.Index), e.EntryTerms(), message.IndexText(e.Index-e.Count), logTerm)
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
