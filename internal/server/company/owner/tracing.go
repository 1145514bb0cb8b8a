package owner

import (
	"bytes"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/server/company/owner/rafttrace"
	"dmalloc/message"
)

func (h *Host) initTracer() {
	h.tracer = rafttrace.Tracer{Recorder: h.cfg.Recorder, Self: h.cfg.Node, NodeOf: h.nodeOf,
		Group: func(shard uint64) rafttrace.Group {
			id, generation := splitShard(shard)
			g := rafttrace.Group{Company: id, TermBase: generation << generationBits, IndexBase: FirstIndex(generation)}
			if r := h.Replica(id); r != nil {
				if node, _, known := r.Leader(); known {
					g.Leader = &node
				}
			}
			return g
		},
		LastIndex: func(shard uint64) (last uint64) {
			id, _ := splitShard(shard)
			if r := h.Replica(id); r != nil && r.shard() == shard && r.logReader.Load() != nil {
				_, last = (*r.logReader.Load()).GetRange()
			}
			return last
		},
		TermAt: func(shard, index uint64) (term uint64) {
			id, _ := splitShard(shard)
			if r := h.Replica(id); r != nil && r.shard() == shard && r.logReader.Load() != nil && index <= h.tracer.LastIndex(shard) {
				term, _ = (*r.logReader.Load()).Term(index)
			}
			return term
		}}
}

// Dropped reports that an injected fault has dropped a Raft batch, which this node was sending or relaying.
func (in *Inbox) Dropped(from, to message.NodeID, parts [][]byte) {
	if t := in.transport.Load(); t != nil && (t.pacer.h.tracer.On() || t.pacer.h.held.Load() != nil) {
		if batch, err := decodeBatch(bytes.Join(parts, nil)); err == nil {
			t.pacer.h.tracer.Between(trace.Dropped, from, to, batch.Requests)
			t.pacer.h.eachHeld(batch.Requests, func(x *hold) { x.cut++ })
		}
	}
}
