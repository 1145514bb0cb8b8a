package cluster

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"dmalloc/message"
)

const (
	deskSlots   = 64                     // orders under way; beyond them Busy
	deskKeeps   = 1024                   // answers that are kept for repetitions; the oldest is forgotten for a newer one
	orderTime   = 2 * time.Minute        // that an order may take; a revive copies what its node has missed
	partingTime = 200 * time.Millisecond // for a node to pass on that it is about to end
)

// desk remembers the orders of clients, so that each is done once (CLUSTER12).
type desk struct {
	slots   chan struct{}
	readers chan struct{} // who asks for the chronicle waits for news, and keeps nobody's order from being done

	mu    sync.Mutex // guards what follows
	kept  map[name]*task
	names []name // of kept, oldest first
}

// name is what a client calls an order.
type name struct {
	client message.ClientID
	seq    uint64
}

// task is an order that is being done, or was.
type task struct {
	over   chan struct{} // closed when there is an answer
	answer *message.Message
}

func newDesk() *desk {
	return &desk{slots: make(chan struct{}, deskSlots), readers: make(chan struct{}, deskSlots), kept: map[name]*task{}}
}

// once does an order unless its name is known; then it waits for the answer that there was, or is to come.
func (d *desk) once(m *message.Message, do func() *message.Message) *message.Message {
	n := name{m.Client, m.Seq}
	if n.client == (message.ClientID{}) {
		return do()
	}
	d.mu.Lock()
	t, known := d.kept[n]
	if !known {
		t = &task{over: make(chan struct{})}
		d.kept[n], d.names = t, append(d.names, n)
		d.forget()
	}
	d.mu.Unlock()
	if known {
		<-t.over
		return t.answer
	}
	t.answer = do()
	close(t.over)
	return t.answer
}

// forget drops the oldest answer if there are too many. Orders under way are fewer and stay. d.mu is held.
func (d *desk) forget() {
	if len(d.names) <= deskKeeps {
		return
	}
	for i, n := range d.names {
		select {
		case <-d.kept[n].over:
			delete(d.kept, n)
			d.names = append(d.names[:i], d.names[i+1:]...)
			return
		default:
		}
	}
}

// said marks an answer as the launcher's own.
func said(a *message.Message) *message.Message {
	a.Value = message.FromLauncher
	return a
}

// take does what a client asks of the launcher. The order came by the pipe of a node, or by NoNode through the port.
// reply may be called before take returns.
func (l *Launcher) take(m *message.Message, by message.NodeID, reply func(*message.Message)) {
	if own, _ := strconv.ParseUint(l.Settings().Cluster, 16, 64); m.Token != 0 && m.Token != own {
		reply(m.Answer(message.Forbidden, fmt.Sprintf("this launcher manages cluster %016x, but the request is for cluster %016x; connect to a node of that cluster", own, m.Token)))
		return
	}
	if m.Op == message.STATUS || m.Op == message.FAULTS && m.Size == message.AllProcesses {
		nodes, err := l.Nodes(l.stopping)
		reply(answered(m, nodes, err))
		return
	}
	order := orders[m.Op]
	if order == nil {
		reply(said(m.Answer(message.Unsupported, "the launcher does not support "+m.Op.String())))
		return
	}
	if m.Value > uint64(message.MaxNodes) {
		reply(said(m.Answer(message.NoSuchNode, "no such node; run `nodes` to list the nodes")))
		return
	}
	slots := l.desk.slots
	if m.Op == message.CHRONICLE {
		slots = l.desk.readers
	}
	select {
	case slots <- struct{}{}:
	default:
		reply(said(m.Answer(message.Busy, fmt.Sprintf("the launcher is busy with %d requests; try again", deskSlots))))
		return
	}
	l.mu.Lock()
	closing := l.closing
	if !closing {
		l.tasks.Go(func() { // ends with the order, or soon after the launcher is told to stop
			defer func() { <-slots }()
			l.do(m, by, order, reply)
		})
	}
	l.mu.Unlock()
	if closing {
		<-slots
		reply(said(m.Answer(message.Unavailable, "the cluster is shutting down")))
	}
}

// do does an order that has a slot.
func (l *Launcher) do(m *message.Message, by message.NodeID, order doer, reply func(*message.Message)) {
	do := func() *message.Message {
		ctx, cancel := context.WithTimeout(l.stopping, orderTime)
		defer cancel()
		if l.part(m, by, order) {
			return said(m.Answer(message.Done, ""))
		}
		v, err := order(ctx, l, m)
		return answered(m, v, err)
	}
	if m.Op == message.FAULTS || m.Op == message.CHRONICLE {
		reply(do())
		return
	}
	reply(l.desk.once(m, do))
}

// answered is the answer to an order: what it gave as JSON, nil as no data, or the error.
func answered(m *message.Message, v any, err error) *message.Message {
	if err != nil {
		return said(m.Fail(err))
	}
	a := m.Answer(message.Done, "")
	if v != nil {
		a.Data = message.JSON(v)
	}
	return said(a)
}

// part lets a node that asks for its own end, or for its own pause, pass the answer on first: nobody else could. The
// order is done a moment later. It returns false where the order need not wait, or is about to be refused.
func (l *Launcher) part(m *message.Message, by message.NodeID, order doer) bool {
	if message.NodeID(m.Value) != by || m.Op != message.DIE && m.Op != message.PAUSE {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.find(by)
	if n == nil || n.state != Alive || n.killing || n.parting || l.closing || m.Op == message.DIE && l.living() == 1 {
		return false
	}
	n.parting, n.after = true, 0
	l.tasks.Go(func() { // ends with the order, or soon after the launcher is told to stop
		select {
		case <-time.After(partingTime):
		case <-l.stopping.Done():
		}
		_, err := order(l.stopping, l, m)
		l.mu.Lock()
		n.parting = false
		after := n.after
		l.mu.Unlock()
		if err == nil && after > 0 {
			err = l.Return(l.stopping, by, after)
		}
		if err != nil && l.stopping.Err() == nil && message.CodeOf(err) != message.AlreadyDead {
			l.cfg.Notice(fmt.Sprintf("node %s could not be killed or paused as it requested: %v", by, err))
		}
	})
	return true
}

// doer does an order. What it returns goes back as JSON, nil as no data.
type doer func(ctx context.Context, l *Launcher, m *message.Message) (any, error)

// orders are what the launcher does for others, besides STATUS. They are filled by init, because an order can lead to the
// launcher's taking further ones.
var orders map[message.Op]doer

func init() {
	orders = map[message.Op]doer{
		message.DIE: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) { return nil, l.die(ctx, m) },
		message.REVIVE: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			q, err := asked[message.ReturnRequest](m)
			if err != nil {
				return nil, err
			}
			if q.AfterMS != 0 {
				after, err := milliseconds(q.AfterMS)
				if err != nil {
					return nil, err
				}
				return nil, l.Return(ctx, message.NodeID(m.Value), after)
			}
			return nil, l.Revive(ctx, message.NodeID(m.Value), m.Size == 1, func(string) {})
		},
		message.PAUSE: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			if m.Size == 1 {
				return nil, l.PauseMachine(ctx, message.NodeID(m.Value))
			}
			return nil, l.Pause(ctx, message.NodeID(m.Value))
		},
		message.RESUME: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			return nil, l.Resume(ctx, message.NodeID(m.Value))
		},
		message.FAULT: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			q, err := asked[message.FaultRequest](m)
			if err != nil {
				return nil, err
			}
			lasts, err := milliseconds(q.ForMS)
			if err != nil {
				return nil, err
			}
			return l.Fault(ctx, q.Fault, lasts)
		},
		message.HEAL: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			q, err := asked[message.FaultRequest](m)
			if err != nil {
				return nil, err
			}
			return l.Heal(ctx, q.Fault)
		},
		message.FAULTS: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) { return l.Faults(ctx) },
		message.CHRONICLE: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			q, err := asked[message.ChronicleRequest](m)
			if err != nil {
				return nil, err
			}
			all, err := l.Chronicle(ctx, q.After, time.Duration(min(max(0, q.WaitMS), chronicleWaits.Milliseconds()))*time.Millisecond)
			return message.Chronicle{NowMS: time.Now().UnixMilli(), Happenings: all}, err
		},
		message.ANNOUNCE: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			return nil, l.Announce(ctx, string(m.Data))
		},
		message.MONKEY: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			q, err := asked[message.MonkeyRequest](m)
			if err != nil {
				return nil, err
			}
			return l.Monkey(ctx, q)
		},
		message.NODEADD: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			q, err := asked[message.AddRequest](m)
			if err != nil {
				return nil, err
			}
			return l.AddNode(ctx, q.Host, nil)
		},
		message.NODEREMOVE: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			return l.Remove(ctx, message.NodeID(m.Value), m.Size == 1)
		},
		message.RAISE: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) { return l.Upgrade(ctx) },
		message.CORRUPT: func(ctx context.Context, l *Launcher, m *message.Message) (any, error) {
			q, err := asked[message.CorruptRequest](m)
			if err != nil {
				return nil, err
			}
			return l.Corrupt(ctx, message.NodeID(m.Value), q.Seed)
		},
	}
}

// die does a DIE.
func (l *Launcher) die(ctx context.Context, m *message.Message) error {
	id, machine := message.NodeID(m.Value), m.Size&message.DieMachine != 0
	switch {
	case m.Size == message.DiePower && m.Value == message.AllNodes:
		q, err := asked[message.ReturnRequest](m)
		if err != nil {
			return err
		}
		off, err := milliseconds(q.AfterMS)
		if err != nil {
			return err
		}
		return l.FailPowerAll(ctx, off)
	case m.Size&message.DiePower != 0:
		return l.FailPower(ctx, id, machine)
	case machine:
		return l.KillMachine(ctx, id)
	}
	return l.Kill(ctx, id)
}

func milliseconds(n int64) (time.Duration, error) {
	if n > math.MaxInt64/int64(time.Millisecond) || n < 0 {
		return 0, message.Errorf(message.InvalidArgument, "invalid fault duration %d ms; specify a shorter duration, or none", n)
	}
	return time.Duration(n) * time.Millisecond, nil
}

// asked reads what an order asks for in detail.
func asked[T any](m *message.Message) (q T, err error) {
	if len(m.Data) == 0 {
		return q, nil
	}
	if err := strictJSON(m.Data, &q); err != nil {
		return q, message.Errorf(message.InvalidArgument, "invalid %s request to the launcher: %v", m.Op, err)
	}
	return q, nil
}
