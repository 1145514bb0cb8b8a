package locks

import (
	"context"
	"strings"

	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// RequireLock makes the transaction in ctx commit only if the token holds the lock at that instant. If it does not, the commit fails
// with [ErrLost], and Atomically does not retry. This guards everything in the transaction: changes of memory, keys and documents,
// and reads too. RequireLock itself sends nothing.
func (lc LockClient) RequireLock(ctx context.Context, name string, token uint64) error {
	tx := lc.store.Tx(ctx)
	if tx == nil {
		if err := scope.Refuse(ctx); err != nil { // ctx carries a snapshot
			return err
		}
		return message.Errorf(message.InvalidArgument, "RequireLock needs a transaction: pass the *client.Tx as its context")
	}

	if err := lc.store.JoinTx(ctx); err != nil { // the transaction has ended, or belongs to another client
		return err
	}
	if err := checkToken(name, token); err != nil {
		return err
	}
	if !plantedUnchecked { // an injected bug for tests: see plant.go
		tx.CheckKey(message.LockCompany, keyOf(name), token)
	}
	return nil
}

// Required returns the lock that an item of a transaction requires, if it does.
func Required(x *message.Item) (name string, token uint64, ok bool) {
	if x.Kind != message.CheckKey || !strings.HasPrefix(string(x.Key), keyPrefix) {
		return "", 0, false
	}
	return nameOf(x.Key), x.Value, true
}
