package memory

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/message"
)

// Each Client estimates the free space of every company (mc.freeSpace), so that it can choose one for an allocation without asking.
// This file reads and updates those estimates under mc.mu. Package packing has the rules for the choice.

// chooseCompany returns the company in which to allocate size bytes, or false if none seems to have the space.
func (mc *Client) chooseCompany(g packing.Grouping, size uint64, except map[message.CompanyID]bool) (message.CompanyID, bool) {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	return mc.estimates().Choose(g, size, except, time.Now())
}

// emptiestCompany is like chooseCompany, but prefers the company with the most free space even in a packed cluster.
func (mc *Client) emptiestCompany(size uint64, except map[message.CompanyID]bool) (message.CompanyID, bool) {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	return mc.estimates().Emptiest(size, except, time.Now())
}

// spaces returns the estimated free space of every company, largest first.
func (mc *Client) spaces() []packing.Space {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	return mc.estimates().Spaces(time.Now())
}

// SetFreeSpace replaces the estimate of a company's free space.
func (mc *Client) SetFreeSpace(c message.CompanyID, bytes uint64) {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	mc.estimates().Set(c, bytes)
}

// NoteAllocated lowers the estimate of a company's free space.
func (mc *Client) NoteAllocated(c message.CompanyID, size uint64) {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	mc.estimates().Took(c, size)
}

// noteReply updates the estimates from a company's reply to an allocation. In a packed cluster, such a reply has the company's
// free space and the epoch of its directory.
//
// pending is the size of the new allocation if the caller will still pass it to NoteAllocated. The reported free space already
// excludes that size, so noteReply adds it back, or it would be subtracted twice.
func (mc *Client) noteReply(ctx context.Context, c message.CompanyID, reply *message.Message, pending uint64) {
	free := reply.Length // in this reply, Length is the free space
	if free == 0 {       // the reply has no report
		return
	}
	mc.mu.Lock()
	mc.estimates().Report(c, free+pending)
	mc.mu.Unlock()
	if reply.Epoch > mc.Directory().Epoch { // more companies are in use now
		mc.Refresh(ctx)
	}
}

// NoteFreed raises the estimate of a company's free space. A derived Client has its own estimates, so it updates its parent's too.
func (mc *Client) NoteFreed(c message.CompanyID, size uint64) {
	if mc.parent != nil {
		mc.parent.NoteFreed(c, size)
	}
	mc.mu.Lock()
	defer mc.mu.Unlock()
	mc.estimates().Gave(c, size)
}

// refreshFreeSpace replaces the estimates of free space with the numbers that the companies' leaders report.
func (mc *Client) refreshFreeSpace(ctx context.Context) error {
	companies, err := mc.cfg.Admin.Companies(ctx)
	if err != nil {
		return err
	}
	for _, c := range companies {
		if c.ID != rpc.DirectoryCompany && c.Leader != nil {
			mc.SetFreeSpace(c.ID, c.Room) // Room is the largest size that the company can allocate
		}
	}
	return nil
}

// diskAlarm returns the error for an allocation if a node's full disk or machine has caused its refusal, and otherwise nil.
func diskAlarm(size uint64, refusal error) error {
	if !message.IsNodeFull(refusal) {
		return nil
	}
	return message.Errorf(message.OutOfMemory, "cannot allocate %s: %v", message.SizeText(size), refusal)
}

// outOfMemoryError returns the error for an allocation that does not fit. It reports the free space and how to get more.
// cause is the result of ring.Cause.
func outOfMemoryError(size uint64, cause string, all []packing.Space) error {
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
	switch {
	case cause != "":
		text += "; " + cause + "; " + message.MachineFullAdvice
	case sum > 0:
		text += "; request less, free memory with `f`, or add a node with `node add`"
	default:
		text += "; free memory with `f`, or add a node with `node add`"
	}
	return message.Errorf(message.OutOfMemory, "%s", text)
}

// avoidAfterDoubt is how long allocations avoid a company that did not answer. It is longer than several request timeouts.
// Otherwise a client would alternate between two companies that do not answer.
const avoidAfterDoubt = 30 * time.Second

// avoid makes new allocations prefer other companies to c. That lasts for a few seconds plus extra.
func (mc *Client) avoid(c message.CompanyID, extra time.Duration) {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	mc.estimates().Avoid(c, time.Now().Add(extra))
}

// estimates returns the estimates of free space, with all companies of the cached directory. The caller holds mc.mu.
func (mc *Client) estimates() *packing.Estimates {
	if d := mc.Directory(); d != mc.learned {
		mc.learned = d
		mc.freeSpace.Learn(d)
	}
	return &mc.freeSpace
}

// Roomiest returns the company in which to allocate next, other than those in except, or false if none seems to have size bytes.
func (mc *Client) Roomiest(size uint64, except map[message.CompanyID]bool) (message.CompanyID, bool) {
	return mc.chooseCompany(packing.ByHosts, size, except)
}
