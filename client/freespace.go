package client

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/message"
)

// Each Heap estimates the free space of every company (h.freeSpace), so that it can choose one for an allocation without asking.
// This file reads and updates those estimates under h.mu. Package packing has the rules for the choice.

// chooseCompany returns the company in which to allocate size bytes, or false if none seems to have the space.
func (h *Heap) chooseCompany(g packing.Grouping, size uint64, except map[message.CompanyID]bool) (message.CompanyID, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.freeSpace.Choose(g, size, except, time.Now())
}

// emptiestCompany is like chooseCompany, but prefers the company with the most free space even in a packed cluster.
func (h *Heap) emptiestCompany(size uint64, except map[message.CompanyID]bool) (message.CompanyID, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.freeSpace.Emptiest(size, except, time.Now())
}

// spaces returns the estimated free space of every company, largest first.
func (h *Heap) spaces() []packing.Space {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.freeSpace.Spaces(time.Now())
}

func (h *Heap) setFreeSpace(c message.CompanyID, bytes uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.freeSpace.Set(c, bytes)
}

// noteAllocated lowers the estimate of a company's free space.
func (h *Heap) noteAllocated(c message.CompanyID, size uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.freeSpace.Took(c, size)
}

// noteReply updates the estimates from a company's reply to an allocation. In a packed cluster, such a reply has the company's
// free space and the epoch of its directory.
//
// pending is the size of the new allocation if the caller will still pass it to noteAllocated. The reported free space already
// excludes that size, so noteReply adds it back, or it would be subtracted twice.
func (h *Heap) noteReply(ctx context.Context, c message.CompanyID, reply *message.Message, pending uint64) {
	free := reply.Length // in this reply, Length is the free space
	if free == 0 {       // the reply has no report
		return
	}
	h.mu.Lock()
	h.freeSpace.Report(c, free+pending)
	h.mu.Unlock()
	if reply.Epoch > h.directory().Epoch { // more companies are in use now
		h.refresh(ctx)
	}
}

// noteFreed raises the estimate of a company's free space. A derived Heap has its own estimates, so it updates its parent's too.
func (h *Heap) noteFreed(c message.CompanyID, size uint64) {
	if h.parent != nil {
		h.parent.noteFreed(c, size)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.freeSpace.Gave(c, size)
}

// refreshFreeSpace replaces the estimates of free space with the numbers that the companies' leaders report.
func (h *Heap) refreshFreeSpace(ctx context.Context) error {
	companies, err := h.Companies(ctx)
	if err != nil {
		return err
	}
	for _, c := range companies {
		if c.ID != directoryCompany && c.Leader != nil {
			h.setFreeSpace(c.ID, c.Room) // Room is the largest size that the company can allocate
		}
	}
	return nil
}

// diskAlarm returns the error for an allocation if a nearly full disk has caused its refusal, and otherwise nil.
func diskAlarm(size uint64, refusal error) error {
	if !message.IsDiskFull(refusal) {
		return nil
	}
	return message.Errorf(message.OutOfMemory, "cannot allocate %s: %v", message.SizeText(size), refusal)
}

// outOfMemoryError returns the error for an allocation that does not fit. It reports the free space and how to get more.
func outOfMemoryError(size uint64, all []packing.Space) error {
	var sum uint64
	var largest packing.Space
	var leaderless []string
	for _, s := range all {
		if s.DiskAlarm != "" {
			return message.Errorf(message.OutOfMemory, "cannot allocate %s: %s", message.SizeText(size), s.DiskAlarm)
		}
		if s.Leaderless {
			leaderless = append(leaderless, s.ID.String())
			continue
		}
		sum += s.Bytes
		if s.Bytes > largest.Bytes {
			largest = s
		}
	}

	text := "cannot allocate " + message.SizeText(size)
	if sum == 0 {
		text += ": every company is full"
	} else {
		text += fmt.Sprintf(": only %s is free; the largest free range is %s in company %s (nodes %s)",
			message.RoughSize(sum), message.RoughSize(largest.Bytes), largest.ID, rpc.NodeList(largest.Nodes))
	}
	if len(leaderless) > 0 {
		text += "; skipped for lack of a leader: company " + strings.Join(leaderless, ", company ")
	}
	if sum > 0 {
		text += "; request less, free memory with `f`, or add a node with `node add`"
	} else {
		text += "; free memory with `f`, or add a node with `node add`"
	}
	return message.Errorf(message.OutOfMemory, "%s", text)
}
