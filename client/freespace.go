package client

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// space is the free space that one allocation could get in a company.
type space struct {
	id         message.CompanyID
	bytes      uint64
	capacity   uint64
	nodes      []message.NodeID
	leaderless bool // it recently had no leader, so its free space is unknown
	diskAlarm  string
}

// spaces returns the estimated free space of every company, largest first. The caller holds h.mu.
func (h *Heap) spaces() []space {
	var all []space
	now := time.Now()
	d := h.directory()
	for id := message.CompanyID(1); int(id) < len(d.Companies); id++ {
		r := h.freeSpace[id]
		all = append(all, space{id, r.bytes, d.Companies[id].Capacity, d.Companies[id].OwnerNodes(), now.Before(r.avoidUntil), d.DiskAlarm(id)})
	}
	sortSpaces(all)
	return all
}

// sortSpaces puts the companies with the most free space first.
func sortSpaces(all []space) {
	slices.SortStableFunc(all, func(a, b space) int { return cmp.Compare(b.bytes, a.bytes) })
}

// outOfMemoryError returns the error for an allocation that does not fit. It reports the free space and how to get more.
func outOfMemoryError(size uint64, all []space) error {
	var sum uint64
	var largest space
	var leaderless []string
	for _, s := range all {
		if s.diskAlarm != "" {
			return message.Errorf(message.OutOfMemory, "cannot allocate %s: %s", message.SizeText(size), s.diskAlarm)
		}
		if s.leaderless {
			leaderless = append(leaderless, s.id.String())
			continue
		}
		sum += s.bytes
		if s.bytes > largest.bytes {
			largest = s
		}
	}
	text := "cannot allocate " + message.SizeText(size)
	if sum == 0 {
		text += ": every company is full"
	} else {
		text += fmt.Sprintf(": only %s is free; the largest free range is %s in company %s (nodes %s)",
			message.RoughSize(sum), message.RoughSize(largest.bytes), largest.id, rpc.NodeList(largest.nodes))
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
