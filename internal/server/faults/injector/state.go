package injector

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// keptReplies is how many replies a state keeps for repeated requests.
const keptReplies = 16

// state is one version of the cluster's faults. Its slices are never modified.
type state struct {
	Version uint64         `json:"version"`
	Writer  message.NodeID `json:"writer"` // the node that made this version; breaks ties after a real network partition
	Faults  faults.Set     `json:"faults"`
	Replies []reply        `json:"replies,omitempty"`
}

// reply is the outcome of a request that changed the faults.
type reply struct {
	Client message.ClientID `json:"client"`
	Seq    uint64           `json:"seq"`
	Data   json.RawMessage  `json:"data"`
}

func (s state) newerThan(other state) bool {
	return cmp.Or(cmp.Compare(s.Version, other.Version), cmp.Compare(s.Writer, other.Writer)) > 0
}

// replyTo returns the reply to m if m has been executed (INJECTOR2).
func (s state) replyTo(m *message.Message) json.RawMessage {
	for _, r := range s.Replies {
		if r.Client == m.Client && r.Seq == m.Seq && m.Client != (message.ClientID{}) {
			return r.Data
		}
	}
	return nil
}

// next returns the state after a FAULT or HEAL, and the reply. members has each node's error in the last exchange, or nil.
func (s state) next(
	m *message.Message, writer message.NodeID, d *message.Directory, members map[message.NodeID]error, now time.Time,
) (state, json.RawMessage, error) {
	var q message.FaultRequest
	if err := json.Unmarshal(m.Data, &q); err != nil && len(m.Data) > 0 {
		return s, nil, message.Errorf(message.InvalidArgument, "invalid %s request: %v", m.Op, err)
	}

	s.Faults.Expire(now) // this also copies the set, so the caller's state stays unchanged
	var result any
	if m.Op == message.HEAL {
		choice, err := faults.ParseChoice(strings.Fields(q.Fault))
		if err != nil {
			return s, nil, err
		}
		ended := s.Faults.Heal(choice)
		if choice.ID != 0 && len(ended) == 0 {
			return s, nil, message.Errorf(message.InvalidArgument, "fault %d does not exist or has already ended; run `faults` to list the active faults", choice.ID)
		}
		result = describe(ended, now)
	} else {
		f, err := parse(q, d, members, now)
		if err == nil {
			f, err = s.Faults.Add(f)
		}
		if err != nil {
			return s, nil, err
		}
		result = health.FaultOf(f, now)
	}

	data := message.JSON(result)
	s.Version++
	s.Writer = writer
	oldestKept := max(0, len(s.Replies)+1-keptReplies)
	s.Replies = slices.Concat(s.Replies[oldestKept:], []reply{{Client: m.Client, Seq: m.Seq, Data: data}})
	return s, data, nil
}

// parse parses a requested fault, and checks that every node that it affects allows faults (INJECTOR1).
func parse(
	q message.FaultRequest, d *message.Directory, members map[message.NodeID]error, now time.Time,
) (faults.Fault, error) {
	f, err := faults.Parse(strings.Fields(q.Fault), len(d.Nodes))
	if err == nil {
		err = f.CheckLinks(d.Links())
	}
	if err != nil {
		return f, err
	}

	if q.ForMS < 0 || q.ForMS > math.MaxInt64/int64(time.Millisecond) {
		return f, message.Errorf(message.InvalidArgument, "invalid fault duration %d ms; specify a shorter duration, or none", q.ForMS)
	}
	if q.ForMS > 0 {
		f.Until = now.Add(time.Duration(q.ForMS) * time.Millisecond)
	}

	// Refuse the fault if it affects a node that has no --drills. Such a node has answered the last exchange with Unsupported.
	var alone faults.Set
	_, _ = alone.Add(f) // cannot fail, because the set is empty
	for _, n := range d.Present() {
		// A node that is down applies the fault when it returns, if it has --drills.
		refuses := message.CodeOf(members[n.ID]) == message.Unsupported
		if refuses && !alone.For(n.ID, len(d.Nodes)).Healthy() {
			return f, refusal(n.ID)
		}
	}
	return f, nil
}

func refusal(id message.NodeID) error {
	return message.Errorf(message.Unsupported, "node %s does not allow injected faults, because it was started without --drills; nothing was changed; to allow them, restart the nodes with --drills", id)
}

func describe(active []faults.Fault, now time.Time) []health.Fault {
	all := []health.Fault{}
	for _, f := range active {
		all = append(all, health.FaultOf(f, now))
	}
	return all
}
