package idempotency

import (
	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// Refuse fails if cl has a key. It is for a change that the cluster cannot deduplicate, and whose caller would rely on that.
func Refuse(cl *rpc.Client, change string) error {
	if cl.Key() == nil {
		return nil
	}
	return message.Errorf(message.InvalidArgument,
		"%s does not support idempotency keys, so a retry would be applied again; nothing was changed; send the request without the key", change)
}

// IsFinal reports whether err is nil or a final refusal. After other errors the same request may still succeed.
func IsFinal(err error) bool {
	switch message.CodeOf(err) {
	case message.Timeout, message.Unavailable, message.Canceled, message.Busy,
		message.Stale, message.Retry, message.NotLeader, message.Leased, message.Fenced,
		message.Internal, message.Corrupt, message.PagerUnavailable:
		return false
	}
	return true
}

// IsCertain reports whether the outcome of a request is known. It differs from IsFinal only for TooOld, which ends the request
// but does not say whether it was applied.
func IsCertain(err error) bool { return IsFinal(err) && message.CodeOf(err) != message.TooOld }
