package registers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Only a client whose public key is in the directory's list of writers may write signed registers. A client lists its key before
// its first write, and removes it at Close. An operator can ban a key, and admit it again.

// unlistTimeout is how long Close waits for the directory. If it expires, the key stays listed until the list is full.
const unlistTimeout = 300 * time.Millisecond

// Writer returns the public key with which this client writes signed registers. Each client generates its own key, and keeps
// it only in memory.
func (rc RegisterClient) Writer() message.PublicKey { return rc.shared.signer.key().Public() }

// ListKey adds this client's key to the directory's writers, if registers are signed and the key is not listed. Each write
// does so first.
func ListKey(ctx context.Context, rc RegisterClient) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	s := rc.shared.signer
	if !rc.rpc.Directory().Settings.Signed {
		return nil
	}
	if rc.trust().MayWrite(rc.Writer()) == nil { // the key is already listed
		return nil
	}

	// Only one write at a time lists the key. The others then find it listed.
	select {
	case s.listing <- struct{}{}:
		defer func() { <-s.listing }()
	case <-ctx.Done():
		return canceledOrUnavailable(ctx, "this client's key is not registered in the directory yet; run `status` to check the directory")
	}
	if rc.trust().MayWrite(rc.Writer()) == nil {
		return nil
	}

	w := message.Writer{Key: rc.Writer(), Name: fmt.Sprintf("%.12s (%d)", filepath.Base(os.Args[0]), os.Getpid())}
	if rc.rpc.Config.InNode { // the client runs inside a node, and Home is that node
		w.Node = &rc.rpc.Config.Home
	}
	s.listed.Store(true) // for Close; set it first, because the change may commit even if it returns an error
	if err := rc.changeWriter(ctx, message.KeyRegister, w); err != nil {
		return fmt.Errorf("register this client's key in the directory: %w", err)
	}
	return rc.trust().MayWrite(w.Key) // nil if the directory now lets the key write
}

// changeWriter changes the directory's list of writers. step says whether to add, remove, ban or unban w. Except after a removal,
// changeWriter then reads the resulting directory, so that the cached one shows the change.
func (rc RegisterClient) changeWriter(ctx context.Context, step uint64, w message.Writer) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	m := message.New(message.REGKEY)
	m.Value = step
	m.Data = message.JSON(w)
	err := rc.rpc.ChangeDirectory(ctx, m)
	if err == nil && step != message.KeyUnregister {
		_, err = rc.rpc.Decided(ctx)
	}
	return err
}

// Close removes this client's key from the directory's writers, if the client has listed it.
func Close(rc RegisterClient) {
	if rc.shared.signer.listed.Load() {
		ctx, cancel := context.WithTimeout(context.Background(), unlistTimeout)
		defer cancel()
		_ = rc.changeWriter(ctx, message.KeyUnregister, message.Writer{Key: rc.Writer()})
	}
}

// Writers lists the keys that may write signed registers, and those that are banned. Unsupported means that the registers
// are not signed.
func (rc RegisterClient) Writers(ctx context.Context) ([]message.Writer, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	d := rc.rpc.CurrentDirectory(ctx)
	if !d.Settings.Signed {
		return nil, errUnsigned
	}
	return slices.Clone(d.Writers), ctx.Err()
}

var errUnsigned = message.Errorf(message.Unsupported, "this cluster does not use signed registers; start one that does with `dmalloc up -n 4 --registers signed`")

// BanWriter revokes a key's permission to write signed registers. When it returns, enough replicas know of it that the key
// cannot get another certificate. A write that was permitted earlier can still appear, at most one per register.
func (rc RegisterClient) BanWriter(ctx context.Context, key message.PublicKey) error {
	if err := rc.changeWriter(ctx, message.KeyBan, message.Writer{Key: key}); err != nil {
		return err
	}

	// The ban has started a new epoch. It takes effect when a quorum of every shard has stored the configuration of that epoch.
	for {
		config := rc.rpc.Directory().Registers
		acked := rc.fence(ctx, config)
		_, lacksQuorum := ring.ShardWithoutQuorum(config, signed.Quorum, func(m message.Member) bool { return acked[m] })
		if !lacksQuorum {
			return nil
		}
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return canceledOrUnavailable(ctx, "writer %.8s is blocked, but too few replicas have received the change, and it can still write until they do; run `status` to see which nodes are unreachable", key.Writer())
		}
		rc.rpc.Refresh(ctx)
	}
}

// AdmitWriter lets a banned key write again.
func (rc RegisterClient) AdmitWriter(ctx context.Context, key message.PublicKey) error {
	return rc.changeWriter(ctx, message.KeyUnban, message.Writer{Key: key})
}

// fence sends a configuration to its members, and returns those that have stored it or a newer one on disk. Its name refers to
// the effect: those members no longer serve the earlier epochs.
func (rc RegisterClient) fence(ctx context.Context, config message.Registers) map[message.Member]bool {
	has := make([]bool, len(config.Members))
	_ = wait.Each(config.Members, func(to message.Member) error { // has records the failures
		m := message.New(message.REGCONF)
		m.Data = message.JSON(config)
		a, err := rc.rpc.Call(ctx, to.Node, m, rpc.StatusRetry)
		replied := err == nil && a.Status == message.Done
		stored := replied && a.Incarnation() == to.Incarnation && a.RegisterEpoch() >= config.Epoch
		has[slices.Index(config.Members, to)] = stored
		return nil
	})

	acked := map[message.Member]bool{}
	for i, m := range config.Members {
		acked[m] = has[i]
	}
	return acked
}
