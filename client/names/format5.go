package names

import (
	"context"
	"fmt"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/message"
)

// A cluster of format 5 ignores the name in a MALLOC, so the client names the allocation in a second step.

// rollbackTimeout limits the time for freeing an allocation that could not get its name.
const rollbackTimeout = 2 * time.Second

// nameAfterwards gives a new allocation its name, or frees it if the directory refuses.
func (nc NameClient) nameAfterwards(ctx context.Context, x message.Allocation, name string) (message.Allocation, error) {
	setName := func() error {
		// The directory of format 5 does not deduplicate, so this request is sent without the idempotency key.
		const remove = false
		return Set(ctx, New(idempotency.Unkeyed(nc.b)), message.Name{Name: name, Address: x.Address}, remove)
	}

	var refusal error
	if nc.b.Repeatable() { // the request is keyed, so all its attempts must agree on whether the name was given
		code, err := nc.firstOutcome(ctx, x.Blocks[0].Company, setName)
		if err != nil {
			return message.Allocation{}, err // the allocation stays for the next attempt with this key
		}
		if code != message.Done {
			refusal = message.Errorf(code,
				"the allocation could not be named %s (%s), and was freed; run `name ls` to list the names in use", name, code)
		}
	} else {
		refusal = setName()
	}
	if refusal == nil {
		return x, nil
	}

	// The directory has refused the name, so free the allocation, even if ctx has ended.
	ctx, cancel := rpc.WithTimeout(context.WithoutCancel(ctx), nc.b, rollbackTimeout)
	defer cancel()
	if err := nc.b.Free(ctx, x.Address); err != nil { // with a key, this is deduplicated like the MALLOC
		return x, fmt.Errorf("%w; %s may still be allocated", refusal, x.Address)
	}
	return message.Allocation{}, refusal
}

// firstOutcome runs f unless an earlier attempt at this keyed request has recorded an outcome, and returns the first outcome.
//
// The directory of format 5 does not deduplicate, so the record is kept among the replies that company c stores for
// deduplication. A FINISH of an unknown transaction changes nothing, and its reply echoes the transaction's ID. All attempts use
// the same sequence numbers, and the company answers each number with the first reply that it gave. Each sequence number is
// therefore a write-once slot that holds a transaction ID.
//
// An attempt goes through the slots in order. It writes an announcement into the first free one, runs f, and writes the outcome
// into the next free one. Every attempt stops at the first slot that has an outcome, so the later messages of all attempts have
// equal sequence numbers again.
func (nc NameClient) firstOutcome(ctx context.Context, c message.CompanyID, f func() error) (message.Code, error) {
	// The number of the transaction ID says what a slot holds.
	const (
		announcement = 1
		firstCode    = 2 // an outcome is stored as firstCode plus its code
	)
	mine := message.Txn{Client: idempotency.NewID(), Seq: announcement}
	for {
		m := message.New(message.FINISH)
		m.Txn = mine
		reply, err := rpc.Ask(ctx, nc.b, c, m)
		if err != nil {
			return 0, err
		}
		slot := reply.Txn // what the first attempt to use this sequence number has written
		if slot.Seq >= firstCode {
			return message.Code(slot.Seq - firstCode), nil
		}
		if slot != mine {
			continue // another attempt's announcement
		}

		// This attempt's announcement is in the slot. Run f, and offer its outcome for the next slot if that is final.
		err = f()
		if !idempotency.IsFinal(err) {
			return 0, err
		}
		mine.Seq = firstCode + uint64(message.CodeOf(err))
	}
}

// RemovedLate reports whether a transaction frees an allocation in a cluster of format 5. There, a participant removes the name
// only when it learns of the commit, so the client must wait for all participants before it returns. parts has the transaction's
// encoded items for each company.
func RemovedLate(d *message.Directory, parts map[message.CompanyID][]byte) bool {
	if directory.HasTags(d) {
		return false
	}
	for _, items := range parts {
		if len(message.FreedBy(items)) > 0 {
			return true
		}
	}
	return false
}
