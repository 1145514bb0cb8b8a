package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Every member must run a program that supports the cluster's format. These checks run before the log, not when an entry
// is applied, because released programs apply the same log and must reach the same state.

// surveyTimeout is how long members get to say which formats they support.
const surveyTimeout = 2 * time.Second

// checkJoinerFormat handles ADMIT and BOOT. It refuses a node whose program does not support the cluster's format.
func checkJoinerFormat(n *Node, m *message.Message, reply func(*message.Message)) {
	d := n.directory.Load()
	supported := directory.Announced(m)
	if supported >= d.Format() {
		n.serveDirectoryLogged(m, reply)
		return
	}

	code := message.InvalidArgument
	if m.Op == message.BOOT {
		code = message.Corrupt // the only refusal at which released programs exit
		n.dismissNewcomer(d, m)
	}
	reply(m.Answer(code, fmt.Sprintf("the cluster uses data format %d, but this node's version of dmalloc supports formats up to %d; install the version that the other nodes run, and restart the node", d.Format(), supported)))
}

// dismissNewcomer removes the sender of a refused BOOT if it has never started. It was admitted because its ADMIT did not
// show how old its program is, and would otherwise stay a dead member.
func (n *Node) dismissNewcomer(d *message.Directory, boot *message.Message) {
	var sender message.Node
	if json.Unmarshal(boot.Data, &sender) != nil || !neverStarted(d.Node(sender.ID)) {
		return
	}

	n.spawn(func() {
		ctx, cancel := wait.Within(n.ctx, planTimeout)
		defer cancel()
		current, err := n.heap.Decided(ctx) // d may be older than the node's first start
		if err == nil && neverStarted(current.Node(sender.ID)) {
			err = n.heap.Dismiss(ctx, sender.ID)
		}
		if err != nil && n.ctx.Err() == nil {
			n.cfg.Log.Warn("failed to remove a node whose version is too old", "node", sender.ID, "error", err)
		}
	})
}

// neverStarted reports whether a node was admitted, but the directory has accepted no BOOT from it.
func neverStarted(x *message.Node) bool {
	return x != nil && x.Key != 0 && x.Boot == 0 && x.Incarnation == 0
}

// answerFormat handles FORMAT.
func answerFormat(n *Node, m *message.Message, reply func(*message.Message)) {
	a := m.Answer(message.Done, "")
	a.Value = directory.Latest
	if m.Value != 0 {
		n.checkUpgrade(m, reply, func() { reply(a) })
		return
	}
	reply(a)
}

// upgradeFormat handles UPGRADE.
func upgradeFormat(n *Node, m *message.Message, reply func(*message.Message)) {
	n.checkUpgrade(m, reply, func() { n.serveDirectoryLogged(m, reply) })
}

// checkUpgrade calls allowed if all members support the format in m.Value. Otherwise it replies with a refusal.
func (n *Node) checkUpgrade(m *message.Message, reply func(*message.Message), allowed func()) {
	r := n.owners.Replica(0)
	m.Company = 0
	if r == nil {
		n.redirect(m, reply)
		return
	}

	decide := func(a *message.Message) {
		if a.Status == message.Done {
			allowed()
		} else {
			reply(a)
		}
	}
	read := *m
	read.Op = message.DIRECTORY
	r.Read(&read, func(a *message.Message) { // only the leader knows all members
		if a.Status != message.Done {
			reply(a)
			return
		}
		n.runSlow(m, decide, surveyTimeout, func(ctx context.Context) (*message.Message, error) {
			return n.surveyFormats(ctx, r, m), nil
		})
	})
}

// surveyFormats asks all members for their formats, and returns the verdict on an upgrade to m.Value.
func (n *Node) surveyFormats(ctx context.Context, r *owner.Replica, m *message.Message) *message.Message {
	var (
		d        *message.Directory
		programs directory.Programs
		index    uint64
	)
	r.View(func(state owner.Machine) {
		if s, ok := state.(*owner.Directory); ok {
			d = s.Current()
			programs = s.Programs()
			index = s.Index()
		}
	})
	if d == nil {
		return m.Answer(message.Unavailable, fmt.Sprintf("node %s is no longer an owner of the directory; try again", n.cfg.ID))
	}
	if m.Value <= uint64(d.Format()) { // nothing would change
		return m.Answer(message.Done, "")
	}

	members := d.Present()
	format := int(min(m.Value, math.MaxInt32))
	blockers := make([]string, len(members))
	var wg sync.WaitGroup
	for i, x := range members {
		if !neverStarted(&x) { // BOOT checks those
			wg.Go(func() { blockers[i] = n.upgradeBlocker(ctx, x.ID, programs[x.ID], format) })
		}
	}
	wg.Wait()
	blockers = slices.DeleteFunc(blockers, func(s string) bool { return s == "" })
	if len(blockers) == 0 {
		return m.Answer(message.Done, "")
	}

	const maxListed = 3
	text := strings.Join(blockers[:min(len(blockers), maxListed)], "; ")
	if more := len(blockers) - maxListed; more > 0 {
		text += fmt.Sprintf(" (and %d more nodes)", more)
	}
	a := m.Answer(message.Unsupported, fmt.Sprintf("cannot upgrade to format %d: %s; nothing was changed; restart each of these nodes with the new version, or remove it with `node remove`", m.Value, text))
	a.Index = index // without it, clients take Unsupported to mean "ask another node"
	return a
}

// upgradeBlocker says why a member prevents an upgrade to a format, or returns "". announced is the format from the member's
// last BOOT, or 0 if that is not known.
func (n *Node) upgradeBlocker(ctx context.Context, id message.NodeID, announced, format int) string {
	var supported int
	a, _ := n.heap.Ask(ctx, id, message.New(message.FORMAT))
	switch {
	case a != nil && a.Status == message.Done:
		supported = int(a.Value)
	case a != nil && a.Status == message.InvalidArgument: // its program does not know FORMAT
		supported = min(cmp.Or(announced, directory.Unannounced), directory.Unannounced)
	default: // it may return with any version, and would then be refused
		return fmt.Sprintf("node %s is unreachable", id)
	}
	if supported >= format {
		return ""
	}
	return fmt.Sprintf("node %s runs a version that supports formats up to %d", id, supported)
}
