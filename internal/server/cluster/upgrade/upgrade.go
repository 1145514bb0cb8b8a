package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/client/membership"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	surveyTimeout  = 2 * time.Second // for the members to say which formats they support
	surveyInterval = time.Second     // between the leader's surveys during a rolling upgrade
	raiseTimeout   = 10 * time.Second
)

// Host is what this package needs of its node.
type Host interface {
	service.Host

	// SetDirectory makes d the node's cached directory, unless d is older.
	SetDirectory(d *message.Directory)
	// FreshDirectory reads the directory linearizably, and caches it.
	FreshDirectory(ctx context.Context) (*message.Directory, error)
	// AskOnce sends a request to a node, which may be this one, and waits for the reply.
	AskOnce(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error)
	// LostNodes returns the nodes that have been dead for --replace-after.
	LostNodes() map[message.NodeID]bool
	// StartRecorded reports whether the directory has recorded this start of the node.
	StartRecorded() bool
}

// Service is one node's part in raising the format. The format itself is in the directory.
type Service struct {
	host     Host
	supports int             // the newest format that this node supports
	raising  wait.SingleTask // raiseIfSupported
}

// New returns the service. supports is the newest format that the node claims to support, or 0 for the latest.
func New(host Host, supports int) *Service {
	return &Service{host: host, supports: cmp.Or(supports, message.LatestFormat)}
}

// Supports returns the newest format that the node supports.
func (s *Service) Supports() int { return s.supports }

// Service returns the handlers and the hook. The node also calls Allows for every request that it logs.
func (s *Service) Service() service.Service {
	return service.Service{Name: "upgrade", Tick: s.tick, Handlers: map[message.Op]service.Handler{
		message.FORMAT:  s.handleFormat,
		message.UPGRADE: s.handleUpgrade,
		message.ADMIT:   s.handleJoiner,
		message.BOOT:    s.handleJoiner,
	}}
}

// tick lets the directory's leader end a rolling upgrade.
func (s *Service) tick() {
	if s.host.Directory().Format() >= s.supports || !s.host.StartRecorded() {
		return
	}
	if r := s.host.Replica(0); r != nil && r.Leads() && !r.Held() {
		s.raising.Start(s.host.Go, s.raiseIfSupported)
	}
}

// raiseIfSupported raises the format if every member supports the new one. It waits for a member that does not answer until that
// is lost, because the member may be about to return with the previous release, which an operator can still go back to.
func (s *Service) raiseIfSupported() {
	defer wait.Sleep(s.host.Context(), surveyInterval)
	ctx, cancel := wait.Within(s.host.Context(), raiseTimeout)
	defer cancel()

	lost := s.host.LostNodes()
	isLost := func(x message.Node) bool { return lost[x.ID] }
	members := slices.DeleteFunc(startedMembers(s.host.Directory()), isLost)
	for _, answer := range s.survey(ctx, members) {
		if answer.err != nil || answer.supports < s.supports {
			return
		}
	}

	if _, err := membership.Raise(ctx, s.host.Heap().RPC); err != nil && s.host.Context().Err() == nil {
		s.host.Log().Warn("failed to raise the data format; trying again", "error", err)
	}
}

// handleFormat handles FORMAT. It replies with the newest format that this node supports. If m.Value names a format, it first
// checks that the cluster could be upgraded to that one, without upgrading it.
func (s *Service) handleFormat(m *message.Message, reply service.Reply) {
	a := m.Answer(message.Done, "")
	a.Value = uint64(s.supports)
	if m.Value != 0 {
		s.checkUpgrade(m, reply, func() { reply(a) })
		return
	}
	reply(a)
}

// handleUpgrade handles UPGRADE.
func (s *Service) handleUpgrade(m *message.Message, reply service.Reply) {
	if m.Value <= message.PreviousFormat { // this node writes entries of that format already, so no member can prevent it
		m.Value = message.PreviousFormat
		s.host.Submit(m, reply)
		return
	}
	s.checkUpgrade(m, reply, func() { s.host.Submit(m, reply) })
}

// checkUpgrade calls allowed unless a member answers that it lacks the format in m.Value (UPGRADE3). In that case it replies with a
// refusal. It does not block, so its steps are callbacks, which run in this order: r.Read confirms that this node leads the
// directory, Slow runs judgeUpgrade in a query slot, and decide acts on the verdict.
func (s *Service) checkUpgrade(m *message.Message, reply service.Reply, allowed func()) {
	r := s.host.Replica(0) // company 0 is the directory
	m.Company = 0
	if r == nil {
		s.host.Redirect(m, reply)
		return
	}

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
		s.host.Slow(m, decide, raiseTimeout, func(ctx context.Context) (*message.Message, error) {
			return s.judgeUpgrade(ctx, m)
		})
	})
}

// judgeUpgrade asks all members for their formats, and returns the verdict on an upgrade to m.Value. A member that does not answer
// is no obstacle. If it returns without the new format, handleJoiner refuses it.
func (s *Service) judgeUpgrade(ctx context.Context, m *message.Message) (*message.Message, error) {
	d, err := s.host.FreshDirectory(ctx)
	if err != nil {
		return nil, err
	}
	format := int(min(m.Value, math.MaxInt32))
	if format <= d.Format() { // nothing would change
		return m.Answer(message.Done, ""), nil
	}

	var blockers []string
	for _, answer := range s.survey(ctx, startedMembers(d)) {
		if answer.err == nil && answer.supports < format {
			blockers = append(blockers, fmt.Sprintf("node %s runs a version that supports formats up to %d", answer.node, answer.supports))
		}
	}
	if len(blockers) == 0 {
		return m.Answer(message.Done, ""), nil
	}

	const maxListed = 3
	text := strings.Join(blockers[:min(len(blockers), maxListed)], "; ")
	if more := len(blockers) - maxListed; more > 0 {
		text += fmt.Sprintf(" (and %d more nodes)", more)
	}
	return unsupported(m, d, fmt.Sprintf(
		"cannot upgrade to format %d: %s; nothing was changed; restart each of these nodes with the new version, or remove it with `node remove`",
		format, text)), nil
}

// startedMembers returns the members of d, except those that were admitted and have never started. Their first BOOT is checked.
func startedMembers(d *message.Directory) []message.Node {
	neverStarted := func(x message.Node) bool {
		admitted := x.Key != 0 // only a node that has joined by ADMIT has a Key
		return admitted && x.Boot == 0 && x.Incarnation == 0
	}
	return slices.DeleteFunc(slices.Clone(d.Present()), neverStarted)
}

// surveyAnswer is a member's answer to FORMAT, or the reason why there is none.
type surveyAnswer struct {
	node     message.NodeID
	supports int
	err      error
}

// survey asks the members concurrently which formats they support.
func (s *Service) survey(ctx context.Context, members []message.Node) []surveyAnswer {
	ctx, cancel := wait.Within(ctx, surveyTimeout)
	defer cancel()

	answers := make([]surveyAnswer, len(members))
	var asking sync.WaitGroup
	for i, x := range members {
		asking.Go(func() {
			supports, err := s.supportedBy(ctx, x.ID)
			answers[i] = surveyAnswer{node: x.ID, supports: supports, err: err}
		})
	}
	asking.Wait()
	return answers
}

// supportedBy asks a node for the newest format that it supports.
func (s *Service) supportedBy(ctx context.Context, id message.NodeID) (int, error) {
	if id == s.host.ID() { // the leader must be counted even if it is too busy to answer
		return s.supports, nil
	}
	a, err := s.host.AskOnce(ctx, id, message.New(message.FORMAT))
	if err != nil {
		return 0, err
	}
	return Supported(a)
}

// lastSilentFormat is the newest format whose release neither announces its format nor knows the request FORMAT.
const lastSilentFormat = 5

// Supported returns the newest format that a node may support, according to its reply to FORMAT.
func Supported(a *message.Message) (int, error) {
	if a.Status == message.InvalidArgument {
		return lastSilentFormat, nil
	}
	return int(min(a.Value, math.MaxInt32)), a.Err()
}
