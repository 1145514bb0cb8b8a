package owner

import (
	"bytes"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/server/company/owner/rafttrace"
	"dmalloc/message"
)

// initTracer gives the tracer access to what the Host knows of its Raft groups.
func (h *Host) initTracer() {
	h.tracer = rafttrace.Tracer{
		Recorder:  h.cfg.Recorder,
		Self:      h.cfg.Node,
		NodeOf:    h.nodeOf,
		Group:     h.describeGroup,
		LastIndex: h.lastSavedIndex,
		TermAt:    h.savedTermAt,
	}
}

// describeGroup returns a shard's company and leader, and the offsets that turn its Raft terms and indexes into global ones.
func (h *Host) describeGroup(shard uint64) rafttrace.Group {
	id, generation := splitShard(shard)
	g := rafttrace.Group{Company: id, TermBase: generation << generationBits, IndexBase: FirstIndex(generation)}
	if r := h.Replica(id); r != nil {
		if node, _, known := r.Leader(); known {
			g.Leader = &node
		}
	}
	return g
}

// savedLog returns the log of this node's replica of a shard, or nil if there is none or it has not started.
func (h *Host) savedLog(shard uint64) logReader {
	if r := h.replicaOfShard(shard); r != nil {
		if log := r.logReader.Load(); log != nil {
			return *log
		}
	}
	return nil
}

// lastSavedIndex returns the last index in a shard's log, or 0 if there is no log.
func (h *Host) lastSavedIndex(shard uint64) (last uint64) {
	if log := h.savedLog(shard); log != nil {
		_, last = log.GetRange()
	}
	return last
}

// savedTermAt returns the term of an entry in a shard's log, or 0 if there is no such entry.
func (h *Host) savedTermAt(shard, index uint64) (term uint64) {
	if log := h.savedLog(shard); log != nil && index <= h.lastSavedIndex(shard) {
		term, _ = log.Term(index)
	}
	return term
}

// Dropped reports that an injected fault has dropped a Raft batch, which this node was sending or relaying.
func (in *Inbox) Dropped(from, to message.NodeID, parts [][]byte) {
	t := in.transport.Load()
	if t == nil {
		return
	}
	h := t.scheduler.h
	if !h.tracer.On() && h.held.Load() == nil {
		return
	}

	if batch, err := decodeBatch(bytes.Join(parts, nil)); err == nil {
		h.tracer.Between(trace.Dropped, from, to, batch.Requests)
		h.eachHeld(batch.Requests, func(x *hold) { x.cut++ }) // so that the step that sent the message can report its loss
	}
}
