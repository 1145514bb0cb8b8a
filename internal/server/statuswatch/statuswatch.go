package statuswatch

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/server/service"
	"dmalloc/internal/server/stats"
	"dmalloc/message"
)

const (
	pulseSlots = 256              // open questions; beyond them Busy
	pulseMost  = 10 * time.Second // that a question stays open
	pulseRests = 15 * time.Second // after the last question, until this node notes nothing more for viewers
	mostVotes  = 256              // that are kept for the next question
	sameVote   = 50 * time.Millisecond
	workWindow = 900 * time.Millisecond // over which operations are counted
	workLeast  = 200 * time.Millisecond
)

// Config is what a Server needs from its node besides the Host.
type Config struct {
	Stats       *stats.Stats
	Status      func() message.NodeStatus
	ReportVotes func(on bool) // turns the calls of RecordVote on or off
}

// Server answers PULSE, and keeps what viewers want to know and a node has no other use for. While nobody asks it keeps
// nothing, and costs a look at a flag.
type Server struct {
	host  service.Host
	cfg   Config
	slots chan struct{}

	mu     sync.Mutex // guards what follows
	looked bool       // somebody asks
	asked  time.Time  // the last time
	news   uint64     // number of the last news; never 0
	next   chan struct{}
	votes  []noted
	before *stats.Sample // operations up to the beginning of the window
	work   []message.Work
}

// noted is a vote, and the number of its news.
type noted struct {
	message.Vote
	news uint64
	at   time.Time
}

// New returns a node's status watch.
func New(host service.Host, cfg Config) *Server {
	return &Server{host: host, cfg: cfg, slots: make(chan struct{}, pulseSlots), news: 1, next: make(chan struct{})}
}

// Service returns the server's handler and hooks.
func (p *Server) Service() service.Service {
	return service.Service{
		Name:     "status watch",
		Handlers: map[message.Op]service.Handler{message.PULSE: p.answerPulse},
		Learn:    func(*message.Directory) { p.Notify() },
		Tick:     p.rest,
	}
}

// Notify is news for everybody who looks.
func (p *Server) Notify() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.looked {
		p.tell()
	}
}

// tell numbers the news and wakes those who wait for some. p.mu is held.
func (p *Server) tell() {
	p.news++
	close(p.next)
	p.next = make(chan struct{})
}

// RecordVote hears of votes from Raft's goroutines.
func (p *Server) RecordVote(v message.Vote) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if !p.looked || slices.ContainsFunc(p.votes, func(x noted) bool { return x.Vote == v && now.Sub(x.at) < sameVote }) {
		return // a node asks each of the others
	}
	p.tell()
	if len(p.votes) == mostVotes {
		p.votes = slices.Delete(p.votes, 0, 1)
	}
	p.votes = append(p.votes, noted{v, p.news, now})
}

// rest has the node note nothing more once nobody has asked for long. watch calls it.
func (p *Server) rest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.looked && time.Since(p.asked) > pulseRests {
		p.looked, p.votes, p.before, p.work = false, nil, nil, nil
		p.cfg.ReportVotes(false)
	}
}

// look notes that somebody asks, and gives what is closed by the next news; nil if there is some already.
func (p *Server) look(seen uint64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asked = time.Now()
	if !p.looked {
		p.looked, p.before = true, p.cfg.Stats.Sample(p.asked)
		p.cfg.ReportVotes(true)
	}
	if seen != p.news {
		return nil
	}
	return p.next
}

func (p *Server) answerPulse(m *message.Message, reply service.Reply) {
	next := p.look(m.Value)
	most := min(time.Duration(min(m.Size, math.MaxInt32))*time.Millisecond, pulseMost)
	if next == nil || most == 0 {
		reply(p.answer(m, 0))
		return
	}
	select {
	case p.slots <- struct{}{}:
	default:
		reply(m.Answer(message.Busy, fmt.Sprintf("node %s has %d open questions of viewers, as many as it can; ask for STATUS", p.host.ID(), pulseSlots)))
		return
	}
	begin := time.Now()
	started := p.host.Go(func() {
		defer func() { <-p.slots }()
		timer := time.NewTimer(most)
		defer timer.Stop()
		select {
		case <-next:
		case <-timer.C:
		case <-p.host.Context().Done():
			reply(m.Answer(message.Unavailable, "the node is stopping"))
			return
		}
		reply(p.answer(m, time.Since(begin)))
	})
	if !started {
		<-p.slots
		reply(m.Answer(message.Unavailable, "the node is stopping"))
	}
}

// answer says how this node is now, and what has happened since the news that the question names.
func (p *Server) answer(m *message.Message, held time.Duration) *message.Message {
	a := m.Answer(message.Done, "")
	out := message.Pulse{HeldMS: held.Milliseconds()}
	p.mu.Lock()
	a.Value = p.news // before the status: what happens meanwhile is told by the next answer
	for _, v := range p.votes {
		if v.news > m.Value || m.Value > p.news { // a number from before this process began says nothing
			out.Votes = append(out.Votes, v.Vote)
		}
	}
	out.Work = p.count(time.Now())
	p.mu.Unlock()
	out.NodeStatus, out.Epoch = p.cfg.Status(), p.host.Directory().Epoch
	a.Data = message.JSON(out)
	return a
}

// count is what the node did in the last second; nil while that is not known. All viewers share a window. p.mu is held.
func (p *Server) count(now time.Time) []message.Work {
	if p.before == nil {
		return p.work
	}
	took := now.Sub(p.before.At)
	if took < workLeast || p.work != nil && took < workWindow {
		return p.work
	}
	t := p.cfg.Stats.Sample(now)
	p.work = t.Since(p.before)
	if took >= workWindow {
		p.before = t
	}
	return p.work
}
