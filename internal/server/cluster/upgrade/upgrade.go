package upgrade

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
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// surveyTimeout is how long members get to say which formats they support.
const surveyTimeout = 2 * time.Second

// dismissTimeout limits the removal of a node whose program is too old.
const dismissTimeout = 5 * time.Second

// Host is what this package needs of its node.
type Host interface {
	service.Host

	// SetDirectory makes d the node's cached directory, unless d is older.
	SetDirectory(d *message.Directory)
}

// Service makes the checks of one node. The data format is in the directory, so the service has no state of its own.
type Service struct{ host Host }

// New returns the service.
func New(host Host) *Service { return &Service{host: host} }

// Service returns the handlers. The node also calls Allows for every request that it logs.
func (s *Service) Service() service.Service {
	return service.Service{Name: "upgrade", Handlers: map[message.Op]service.Handler{
		message.FORMAT:  s.handleFormat,
		message.UPGRADE: s.handleUpgrade,
		message.ADMIT:   s.handleJoiner,
		message.BOOT:    s.handleJoiner,
	}}
}

// handleJoiner handles ADMIT, with which a new node joins, and BOOT, which records each start of a node. It refuses a node whose
// program does not support the cluster's format.
func (s *Service) handleJoiner(m *message.Message, reply service.Reply) {
	d := s.host.Directory()
	supported := directory.Announced(m)
	if supported >= d.Format() {
		s.host.Submit(m, reply)
		return
	}

	code := message.InvalidArgument
	if m.Op == message.BOOT {
		code = message.Corrupt // the only refusal at which released programs exit
		s.dismissNewcomer(d, m)
	}
	reply(m.Answer(code, fmt.Sprintf("the cluster uses data format %d, but this node's version of dmalloc supports formats up to %d; install the version that the other nodes run, and restart the node", d.Format(), supported)))
}

// dismissNewcomer removes the sender of a refused BOOT if it has never started. It was admitted because its ADMIT did not
// show how old its program is, and would otherwise stay a dead member.
func (s *Service) dismissNewcomer(d *message.Directory, boot *message.Message) {
	var sender message.Node
	if json.Unmarshal(boot.Data, &sender) != nil || !neverStarted(d.Node(sender.ID)) {
		return
	}

	s.host.Go(func() {
		ctx, cancel := wait.Within(s.host.Context(), dismissTimeout)
		defer cancel()
		current, err := s.host.Heap().Decided(ctx) // d may be older than the node's first start
		if err == nil && neverStarted(current.Node(sender.ID)) {
			err = s.host.Heap().Dismiss(ctx, sender.ID)
		}
		if err != nil && s.host.Context().Err() == nil {
			s.host.Log().Warn("failed to remove a node whose version is too old", "node", sender.ID, "error", err)
		}
	})
}

// neverStarted reports whether a node was admitted, but the directory has accepted no BOOT from it. Only a node that has joined
// by ADMIT has a Key.
func neverStarted(x *message.Node) bool {
	return x != nil && x.Key != 0 && x.Boot == 0 && x.Incarnation == 0
}

// handleFormat handles FORMAT. It replies with the newest format that this program supports. If m.Value names a format, it first
// checks that the cluster could be upgraded to that one, without upgrading it.
func (s *Service) handleFormat(m *message.Message, reply service.Reply) {
	a := m.Answer(message.Done, "")
	a.Value = directory.Latest
	if m.Value != 0 {
		s.checkUpgrade(m, reply, func() { reply(a) })
		return
	}
	reply(a)
}

// handleUpgrade handles UPGRADE.
func (s *Service) handleUpgrade(m *message.Message, reply service.Reply) {
	s.checkUpgrade(m, reply, func() { s.host.Submit(m, reply) })
}

// checkUpgrade calls allowed if all members support the format in m.Value. Otherwise it replies with a refusal. It does not block,
// so its steps are callbacks, which run in this order: r.Read confirms that this node leads the directory, Slow runs
// surveyFormats in a query slot, and decide acts on the verdict.
func (s *Service) checkUpgrade(m *message.Message, reply service.Reply, allowed func()) {
	r := s.host.Replica(0) // company 0 is the directory
	m.Company = 0
	if r == nil {
		s.host.Redirect(m, reply)
		return
	}

	// decide receives the verdict of surveyFormats.
	decide := func(a *message.Message) {
		if a.Status == message.Done {
			allowed()
		} else {
			reply(a)
		}
	}
	// A read of the directory succeeds only on its leader, and only the leader is sure to know all members.
	read := *m
	read.Op = message.DIRECTORY
	r.Read(&read, func(a *message.Message) {
		if a.Status != message.Done { // on a follower, this reply redirects the client to the leader
			reply(a)
			return
		}
		s.host.Slow(m, decide, surveyTimeout, func(ctx context.Context) (*message.Message, error) {
			return s.surveyFormats(ctx, r, m), nil
		})
	})
}

// surveyFormats asks all members for their formats, and returns the verdict on an upgrade to m.Value.
func (s *Service) surveyFormats(ctx context.Context, r *owner.Replica, m *message.Message) *message.Message {
	var (
		d        *message.Directory
		programs directory.Programs // the format that each node announced at its last start
		index    uint64
	)
	r.View(func(state owner.Machine) {
		if machine, ok := state.(*owner.Directory); ok {
			d = machine.Current()
			programs = machine.Programs()
			index = machine.Index()
		}
	})
	if d == nil {
		return m.Answer(message.Unavailable, fmt.Sprintf("node %s is no longer an owner of the directory; try again", s.host.ID()))
	}
	if m.Value <= uint64(d.Format()) { // nothing would change
		return m.Answer(message.Done, "")
	}

	members := d.Present()
	format := int(min(m.Value, math.MaxInt32))
	blockers := make([]string, len(members))
	var wg sync.WaitGroup
	for i, x := range members {
		if !neverStarted(&x) { // a node that has never started is checked when it sends BOOT
			wg.Go(func() { blockers[i] = s.upgradeBlocker(ctx, x.ID, programs[x.ID], format) })
		}
	}
	wg.Wait()
	blockers = slices.DeleteFunc(blockers, func(why string) bool { return why == "" })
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
func (s *Service) upgradeBlocker(ctx context.Context, id message.NodeID, announced, format int) string {
	var supported int
	a, _ := s.host.Heap().Ask(ctx, id, message.New(message.FORMAT))
	switch {
	case a != nil && a.Status == message.Done:
		supported = int(a.Value)
	case a != nil && a.Status == message.InvalidArgument: // its program does not know FORMAT
		// Unannounced is the newest format that such a program can know.
		supported = min(cmp.Or(announced, directory.Unannounced), directory.Unannounced)
	default: // it may return with any version, and would then be refused
		return fmt.Sprintf("node %s is unreachable", id)
	}
	if supported >= format {
		return ""
	}
	return fmt.Sprintf("node %s runs a version that supports formats up to %d", id, supported)
}
