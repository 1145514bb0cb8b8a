package node

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/server/member"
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

// pulse answers PULSE, and keeps what viewers want to know and a node has no other use for. While nobody asks it keeps
// nothing, and costs a look at a flag.
type pulse struct {
	n     *Node
	slots chan struct{}

	mu     sync.Mutex // guards what follows
	looked bool       // somebody asks
	asked  time.Time  // the last time
	news   uint64     // number of the last news; never 0
	next   chan struct{}
	votes  []noted
	before *tally // operations up to the beginning of the window
	work   []message.Work
}

// noted is a vote, and the number of its news.
type noted struct {
	message.Vote
	news uint64
	at   time.Time
}

func newPulse(n *Node) *pulse {
	return &pulse{n: n, slots: make(chan struct{}, pulseSlots), news: 1, next: make(chan struct{})}
}

// happened is news for everybody who looks.
func (p *pulse) happened() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.looked {
		p.tell()
	}
}

// tell numbers the news and wakes those who wait for some. p.mu is held.
func (p *pulse) tell() {
	p.news++
	close(p.next)
	p.next = make(chan struct{})
}

// voted hears of votes from Raft's goroutines.
func (p *pulse) voted(v message.Vote) {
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

// believed hears of the failure detector.
func (p *pulse) believed(member.Status) { p.happened() }

// rest has the node note nothing more once nobody has asked for long. watch calls it.
func (p *pulse) rest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.looked && time.Since(p.asked) > pulseRests {
		p.looked, p.votes, p.before, p.work = false, nil, nil, nil
		p.n.host.LookAtVotes(false)
	}
}

// look notes that somebody asks, and gives what is closed by the next news; nil if there is some already.
func (p *pulse) look(seen uint64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.asked = time.Now()
	if !p.looked {
		p.looked, p.before = true, p.n.stats.tally(p.asked)
		p.n.host.LookAtVotes(true)
	}
	if seen != p.news {
		return nil
	}
	return p.next
}

func answerPulse(n *Node, m *message.Message, reply func(*message.Message)) {
	p := n.pulse
	next := p.look(m.Value)
	most := min(time.Duration(min(m.Size, math.MaxInt32))*time.Millisecond, pulseMost)
	if next == nil || most == 0 {
		reply(p.answer(m, 0))
		return
	}
	select {
	case p.slots <- struct{}{}:
	default:
		reply(m.Answer(message.Busy, fmt.Sprintf("node %s has %d open questions of viewers, as many as it can; ask for STATUS", n.cfg.ID, pulseSlots)))
		return
	}
	begin := time.Now()
	started := n.spawn(func() {
		defer func() { <-p.slots }()
		timer := time.NewTimer(most)
		defer timer.Stop()
		select {
		case <-next:
		case <-timer.C:
		case <-n.ctx.Done():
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
func (p *pulse) answer(m *message.Message, held time.Duration) *message.Message {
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
	out.NodeStatus, out.Epoch = p.n.Status(), p.n.directory.Load().Epoch
	a.Data = message.JSON(out)
	return a
}

// count is what the node did in the last second; nil while that is not known. All viewers share a window. p.mu is held.
func (p *pulse) count(now time.Time) []message.Work {
	if p.before == nil {
		return p.work
	}
	took := now.Sub(p.before.at)
	if took < workLeast || p.work != nil && took < workWindow {
		return p.work
	}
	t := p.n.stats.tally(now)
	p.work = t.since(p.before)
	if took >= workWindow {
		p.before = t
	}
	return p.work
}

// kinds are the operations that users ask for, by the word that viewers see.
var kinds = []struct {
	name string
	ops  []message.Op
}{
	{"read", []message.Op{message.READ}},
	{"write", []message.Op{message.WRITE, message.CAS, message.ADD}},
	{"malloc", []message.Op{message.MALLOC, message.RESERVE, message.TAKE}},
	{"free", []message.Op{message.FREE}},
	{"register", []message.Op{message.REGTAG, message.REGGET, message.REGSHOW}}, // one of them begins each operation
	{"job", []message.Op{message.JOB}},
}

// tally is how often each kind was answered up to a moment, and how fast.
type tally struct {
	at    time.Time
	kinds [][]uint64 // by kind: the buckets of its histogram
	again []uint64   // by kind: answers that had the client ask once more, here or elsewhere
}

func (s *stats) tally(now time.Time) *tally {
	t := &tally{at: now, kinds: make([][]uint64, len(kinds)), again: make([]uint64, len(kinds))}
	for i, k := range kinds {
		t.kinds[i] = make([]uint64, len(histogram{}.buckets))
		for _, op := range k.ops {
			h := s.ops[op]
			if h.count.Load() == 0 {
				continue
			}
			for b := range h.buckets {
				t.kinds[i][b] += h.buckets[b].Load()
			}
			t.again[i] += s.again[op].Load()
		}
	}
	return t
}

// since is what was done from one tally to the next: all kinds together, and each of which there was any.
func (t *tally) since(before *tally) []message.Work {
	seconds := t.at.Sub(before.at).Seconds()
	all, allCount := make([]uint64, len(histogram{}.buckets)), uint64(0)
	out := []message.Work{{Kind: "all"}}
	for i, k := range kinds {
		var count uint64
		buckets := make([]uint64, len(all))
		for b, n := range t.kinds[i] {
			buckets[b] = n - before.kinds[i][b]
			all[b] += buckets[b]
			count += buckets[b]
		}
		if count == 0 {
			continue
		}
		count -= min(count, t.again[i]-before.again[i])
		allCount += count
		if count > 0 {
			out = append(out, message.Work{Kind: k.name, Ops: perSecond(count, seconds), P99US: below99(buckets)})
		}
	}
	if allCount > 0 {
		out[0].Ops, out[0].P99US = perSecond(allCount, seconds), below99(all)
	}
	return out
}

// perSecond is at least 1 where there was something.
func perSecond(count uint64, seconds float64) uint64 {
	return max(1, uint64(math.Round(float64(count)/seconds)))
}

// below99 is what 99 of 100 durations stayed below, in microseconds.
func below99(buckets []uint64) uint64 {
	var count uint64
	for _, n := range buckets {
		count += n
	}
	return max(1, uint64(quantile(0.99, count, func(b int) uint64 { return buckets[b] })/1e3))
}
