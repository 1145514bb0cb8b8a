package matrix

import (
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/message"
)

// lasts is the length of a fault: some are shorter than an election timeout, and some longer than a request's.
func (r *run) lasts() time.Duration { return r.between(100*time.Millisecond, 2500*time.Millisecond) }

func kill(r *run) {
	ids := r.running()[:1+r.dice.IntN(2)]
	r.fault("kill nodes %v", ids)
	r.Kill(ids...)
	r.pass(r.lasts())
	r.restart(ids...)
}

func (r *run) powerFailure(ids []message.NodeID) {
	r.fault("power failure of nodes %v", ids)
	r.PowerOff(r.dice, ids...)
	r.pass(r.lasts())
	r.restart(ids...)
}

func stall(r *run) {
	id := r.running()[0]
	r.fault("stall node %s", id)
	r.Host(id).Stall(true)
	r.pass(r.lasts())
	r.Host(id).Stall(false)
}

// partition separates a minority from the other nodes. Clients reach both sides.
func partition(r *run) {
	ids := r.running()
	minority, majority := ids[:len(ids)/2], ids[len(ids)/2:]
	block := func(on bool) {
		for _, a := range minority {
			for _, b := range majority {
				r.Network.Block(r.Host(a), r.Host(b), on)
				r.Network.Block(r.Host(b), r.Host(a), on)
			}
		}
	}
	r.fault("partition %v from %v", minority, majority)
	block(true)
	r.pass(r.lasts())
	block(false)
}

// oneWayCut drops the messages that a node sends to some others, or that it receives from them.
func oneWayCut(r *run) {
	ids, outgoing := r.running(), r.dice.IntN(2) == 0
	cut := func(on bool) {
		for _, other := range ids[1 : 2+len(ids)/2] {
			if outgoing {
				r.view(ids[0]).Links[other] = faults.Link{Cut: on}
			} else {
				r.view(other).Links[ids[0]] = faults.Link{Cut: on}
			}
		}
		r.inject()
	}
	r.fault("cut one way between node %s and %v; outgoing: %t", ids[0], ids[1:2+len(ids)/2], outgoing)
	cut(true)
	r.pass(r.lasts())
	cut(false)
}

// halfOpen silences the connections of a node, or those of the clients. New connections work.
func halfOpen(r *run) {
	id := r.running()[0]
	host, whose := r.Host(id), "node "+id.String()
	if r.dice.IntN(3) == 0 {
		host, whose = r.Clients, "the clients"
	}
	r.fault("the connections of %s are half-open", whose)
	host.DropConnections()
	r.pass(2 * r.lasts())
	host.Boot()
}

// clockSteps sets the clocks of two nodes wrong by up to most, each in its own direction, and then right again.
func clockSteps(name string, most time.Duration) Operation {
	return Operation{Name: name, skew: 2 * most, perform: func(r *run) {
		ids := r.running()[:2]
		for _, id := range ids {
			r.view(id).Clock = r.between(-most, most)
			r.fault("the clock of node %s is off by %v", id, r.view(id).Clock)
			r.pass(r.lasts())
		}
		for _, id := range ids {
			r.view(id).Clock = 0
		}
		r.inject()
	}}
}
