package registers

import (
	"fmt"
	"slices"

	"dmalloc/message"
)

// running is an operation in progress, with its history event.
type running struct {
	o     *Operation
	event event
	until int64 // when the client abandons it, unless the faults have been healed
}

// client drives operations like the real client: it sends and retries requests, follows configuration changes, and times out.
type client struct {
	w           *simulation
	name        string
	id          message.ClientID
	incarnation int
	number      uint64
	config      message.Registers
	left        int // operations to start
	running     []*running
}

func (w *simulation) addClient(i, ops int) *client {
	c := &client{w: w, name: fmt.Sprintf("client %d", i), left: ops, config: w.config.Clone(), incarnation: i * 100}
	c.id = clientID(c.incarnation)
	w.clients = append(w.clients, c)
	return c
}

// restart replaces the client with a new process, which has a new ID and abandons all running operations.
func (c *client) restart() {
	c.w.logf("%s restarts", c.name)
	for _, r := range slices.Clone(c.running) {
		c.abandon(r)
	}
	c.incarnation++
	c.id, c.number = clientID(c.incarnation), 0
}

func (c *client) call(id message.RegisterID) Call {
	c.number++
	s := c.w.swarm
	call := Call{ID: OpID{Client: c.id, Seq: c.number}, Register: id, Epoch: c.config.Epoch, Groups: groupsOf(c.config), WriteAll: s.writeAll}
	if s.large {
		call.Values, call.Inline = call.Groups[0][:1], 16
	}
	return call
}

// work starts operations until none is left.
func (c *client) work() {
	width := 1
	if c.w.swarm.pipeline {
		width = 2
	}
	if c.left > 0 && len(c.running) < width {
		c.left--
		c.start(message.RegisterID{Address: uint64(c.w.rng.IntN(c.w.swarm.registers))}, c.w.rng.IntN(5) < 2)
	}
	if c.left > 0 {
		c.w.after(1+c.w.rng.Int64N(60), c.work)
	}
}

func (c *client) start(id message.RegisterID, write bool) {
	w := c.w
	call := c.call(id)
	r := &running{event: event{client: c.name, register: id, write: write, call: w.timestamp()}, until: w.now + 200 + w.rng.Int64N(1500)}
	if write {
		w.values++
		r.event.value = w.values
		padding := 0
		if w.swarm.large {
			padding = w.rng.IntN(40)
		}
		r.o = NewWrite(call, call.ID.Client, call.ID.Seq, encodeValue(w.values, padding))
		w.logf("%s starts to write %d to %s", c.name, r.event.value, id)
	} else {
		r.o = NewRead(call)
		w.logf("%s starts to read %s", c.name, id)
	}
	r.o.planted = w.planted
	c.running = append(c.running, r)
	c.send(r, r.o.Start())
	w.after(30+w.rng.Int64N(100), func() { c.retry(r) })
}

// send sends requests. With hedging, it holds some back until the next retry.
func (c *client) send(r *running, out []Request) {
	for _, q := range out {
		if c.w.swarm.hedge && c.w.rng.IntN(4) == 0 {
			continue
		}
		c.w.sendTo(q.To.Node, func(n *node) { n.handle(q) })
	}
	if r.o.Done() {
		c.finish(r)
	}
}

func (c *client) retry(r *running) {
	if !slices.Contains(c.running, r) {
		return
	}
	if c.w.now > r.until && !c.w.healed {
		c.abandon(r)
		return
	}
	// The awaited replicas may have been removed by a change that the others did not know of when they replied. No replica would
	// report that, so the client occasionally checks the directory.
	if c.w.rng.IntN(4) == 0 {
		conf := c.w.config.Clone()
		c.w.transmit(func() { c.follow(conf) })
	}
	c.send(r, r.o.Resend())
	c.w.after(30+c.w.rng.Int64N(100), func() { c.retry(r) })
}

func (c *client) receive(r Reply) {
	if r.ID.Client != c.id {
		return
	}
	if r.Rejected {
		c.learn(r)
		return
	}
	for _, run := range slices.Clone(c.running) {
		if !run.o.Done() {
			c.send(run, run.o.Step(r))
		}
	}
}

func (c *client) learn(r Reply) {
	switch {
	case r.Config != nil:
		c.follow(*r.Config)
	case r.Epoch < c.config.Epoch:
		conf := c.config
		c.w.sendTo(r.From.Node, func(n *node) { n.mem.Adopt(conf) })
	}
}

// follow adopts a newer configuration, and restarts the running operations in it.
func (c *client) follow(conf message.Registers) {
	if conf.Epoch <= c.config.Epoch {
		return
	}
	c.config = conf
	for _, run := range slices.Clone(c.running) {
		c.send(run, run.o.Restart(conf.Epoch, groupsOf(conf)))
	}
}

func (c *client) finish(r *running) {
	i := slices.Index(c.running, r)
	if i < 0 {
		return
	}
	c.running = slices.Delete(c.running, i, i+1)
	r.event.ret = c.w.timestamp()
	if !r.event.write {
		r.event.value = decodeValue(r.o.Result().Value)
	}
	c.w.history = append(c.w.history, r.event)
	c.w.mix(r.event.value, r.o.Result().Tag.TS)
	c.w.logf("%s ends %s with %d under %s", c.name, r.event.register, r.event.value, r.o.Result().Tag)
}

// abandon abandons an operation. A write that has chosen its tag stays open in the history; other operations had no effect.
func (c *client) abandon(r *running) {
	c.running = slices.DeleteFunc(c.running, func(x *running) bool { return x == r })
	if r.event.write && r.o.Chosen() {
		c.w.history = append(c.w.history, r.event)
	}
	c.w.logf("%s gives up %s", c.name, r.event)
}

// timestamp returns a unique, increasing time for a call or return in the history.
func (w *simulation) timestamp() int64 {
	w.seq++
	return int64(w.seq)
}

// mover performs membership changes: it fences the old replicas, lists their registers, copies them, and ends the change.
type mover struct {
	w      *simulation
	id     message.ClientID
	number uint64
	fenced []message.Member
	lists  map[message.Member][]Entry
	copies []*Operation // nil until the listings have arrived
}

func (m *mover) receive(r Reply) {
	if r.ID.Client != m.id {
		return
	}
	if r.Rejected {
		m.sendConfig(r.From.Node)
		return
	}
	for _, o := range m.copies {
		m.send(o.Step(r))
	}
	m.finish()
}

func (m *mover) send(out []Request) {
	for _, q := range out {
		m.w.sendTo(q.To.Node, func(n *node) { n.handle(q) })
	}
}

// tick runs periodically. It starts membership changes and retries unanswered requests.
func (m *mover) tick() {
	w := m.w
	for _, member := range groupsOf(w.config).Members() {
		m.sendConfig(member.Node) // replicas follow the directory
	}
	if w.config.Next == nil {
		m.begin()
	} else {
		for _, o := range m.copies {
			m.send(o.Resend())
		}
		m.finish()
	}
	w.after(20+w.rng.Int64N(60), m.tick)
}

// begin may start a membership change. Replacing a member that lost its disk has priority.
func (m *mover) begin() {
	w := m.w
	next := slices.Clone(w.config.Members)
	lost := slices.IndexFunc(next, func(x message.Member) bool { return !w.hasDisk(x) })
	fresh := slices.IndexFunc(w.nodes, func(n *node) bool { return !slices.Contains(next, n.mem.Self) && !n.down })
	switch k := w.rng.IntN(12); {
	case lost >= 0:
		next[lost] = w.nodes[next[lost].Node].mem.Self
	case !w.swarm.move || w.healed:
		return
	case k == 0 && len(next) > 2:
		i := w.rng.IntN(len(next))
		next = slices.Delete(next, i, i+1)
	case k == 1 && fresh >= 0 && len(next) < 5:
		next = append(next, w.nodes[fresh].mem.Self)
	case k == 2 && fresh >= 0:
		next[w.rng.IntN(len(next))] = w.nodes[fresh].mem.Self
	default:
		return
	}
	w.config.Epoch++
	w.config.Next = next
	m.reset()
	w.logf("the directory begins a change of %v to %v in epoch %d", w.config.Members, next, w.config.Epoch)
}

func (m *mover) reset() {
	m.fenced, m.copies, m.lists = nil, nil, map[message.Member][]Entry{}
}

// sendConfig sends the configuration to a node, which adopts it and replies with its epoch.
func (m *mover) sendConfig(id message.NodeID) {
	conf := m.w.config.Clone()
	m.w.sendTo(id, func(n *node) {
		n.mem.Adopt(conf)
		self, epoch := n.mem.Self, n.mem.Config.Epoch
		m.w.transmit(func() { m.adopted(self, epoch) })
	})
}

func (m *mover) adopted(x message.Member, epoch uint64) {
	w := m.w
	if w.config.Next == nil || epoch != w.config.Epoch && !w.planted.has(noFence) {
		return
	}
	if !slices.Contains(m.fenced, x) {
		m.fenced = append(m.fenced, x)
	}
	if !Fenced(w.config.Members, m.fenced) || m.copies != nil {
		return
	}
	for _, x := range m.fenced {
		if _, have := m.lists[x]; have || !slices.Contains(w.config.Members, x) {
			continue
		}
		w.sendTo(x.Node, func(n *node) {
			rows, _ := n.mem.List(message.RegisterID{}, 100)
			if n.mem.Self == x {
				w.transmit(func() { m.listed(x, epoch, rows) })
			}
		})
	}
}

func (m *mover) listed(x message.Member, epoch uint64, rows []Entry) {
	w := m.w
	if w.config.Next == nil || w.config.Epoch != epoch || m.copies != nil {
		return
	}
	m.lists[x] = rows
	var have []message.Member
	for _, x := range w.config.Members {
		if _, ok := m.lists[x]; ok {
			have = append(have, x)
		}
	}
	if !Fenced(w.config.Members, have) {
		return
	}
	m.copies = []*Operation{}
	lists := NewLists(have...)
	for _, x := range have {
		lists.Add(x, m.lists[x], false)
	}
	for id, tags := lists.Next(); tags != nil; id, tags = lists.Next() {
		m.number++
		o := NewCopy(Call{ID: OpID{Client: m.id, Seq: m.number}, Register: id, Epoch: epoch, Groups: groupsOf(w.config)})
		o.planted = w.planted
		m.copies = append(m.copies, o)
		m.send(o.Start())
	}
	m.finish()
}

// finish ends a membership change once all copies are done.
func (m *mover) finish() {
	w := m.w
	if w.config.Next == nil || m.copies == nil || slices.ContainsFunc(m.copies, func(o *Operation) bool { return !o.Done() }) {
		return
	}
	w.config = message.Registers{Epoch: w.config.Epoch + 1, Members: w.config.Next}
	m.reset()
	w.logf("the directory ends the change: %v in epoch %d", w.config.Members, w.config.Epoch)
	for _, x := range w.config.Members {
		m.sendConfig(x.Node)
	}
}
