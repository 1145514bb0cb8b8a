package rpc

import (
	"context"

	"dmalloc/message"
)

// Forward sends m to the leader of a company on behalf of a node. Lease holders use it to pass on their clients' requests, and
// other services of a node for requests of their own. m keeps its sequence number if it has one, so that a client's request is
// applied once whichever route it takes. Forward does not go through lease holders, and it returns a Leased reply instead of
// waiting for the conflicting lease.
//
// A write-back gets special treatment. That is a WRITE with the flag WriteBack, with which a holder stores the bytes that it has
// cached. A company refuses a retry with TooOld if it can no longer tell whether it has applied the request. For other requests
// that ends the matter, but the cached bytes must not be lost, so Forward sends a write-back once more. Applying it twice is
// safe, because nothing else can change those bytes meanwhile. It keeps its sequence number, so that a delayed copy cannot
// overwrite a later write.
func (cl *Client) Forward(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	if m.Op.Logged() && m.Seq == 0 {
		cl.AssignSeq(m)
		defer cl.seqs.End(m.Seq)
	}

	isWriteBack := m.Op == message.WRITE && m.Flags&message.WriteBack != 0
	if isWriteBack {
		// The first try is a recursive call without the flag. After TooOld, the code below makes the second.
		m.Flags &^= message.WriteBack
		reply, err := cl.Forward(ctx, company, m)
		if err != nil || reply.Status != message.TooOld {
			return reply, err
		}
	}

	r := cl.request(ctx, company, m)
	defer r.close()
	r.intent.forwarded = true // makes a Leased reply final
	return r.run(ctx).answer()
}
