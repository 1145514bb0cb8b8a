package audit

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/core/stepping"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// RefusedPeer logs a connection or a request that the transport has refused. It is the hook transport.Config.Refused.
func (l *Log) RefusedPeer(from transport.Peer, request string, why error) {
	l.Refused(Request{Caller: Caller{from.Address, from.Credential}, Name: request}, why.Error())
}

// Watch wraps reply, the function that answers a request from the message port. If a client has sent an administrative or
// destructive request, the wrapper logs the outcome. Requests from other nodes are not logged here. If a node sends one on
// behalf of an HTTP client, that node has logged it.
func (l *Log) Watch(from transport.Peer, m *message.Message, reply func(*message.Message)) func(*message.Message) {
	if m.Source != message.NoNode { // the sender is a node
		return reply
	}
	admin := isAdministrative(m)
	if !admin && !isDestructive(m) {
		return reply
	}
	r := Request{Caller{from.Address, from.Credential}, m.Op.String(), targetOf(m)}
	return func(a *message.Message) {
		switch {
		case a.Op == message.ALIVE, a.Status == message.NotLeader, a.Status == message.Stale:
			// This is not the outcome: the real reply follows an ALIVE, and the client retries after the other two.
		case a.Status == message.Forbidden:
			l.Refused(r, a.Text)
		default:
			l.Finished(r, admin, a.Status.String())
		}
		reply(a)
	}
}

// Proxied logs an administrative or destructive request that this node relays to another. The other node logs the outcome, but
// does not know the original caller. It is the hook transport.Config.Proxied.
func (l *Log) Proxied(from transport.Peer, to message.NodeID, m *message.Message) {
	if admin := isAdministrative(m); admin || isDestructive(m) {
		r := Request{Caller{from.Address, from.Credential}, m.Op.String(), targetOf(m)}
		asAdmin := admin && from.Role.Access() == message.Admin // otherwise it is logged as destructive
		l.Finished(r, asAdmin, "relayed to node "+to.String())
	}
}

func isDestructive(m *message.Message) bool {
	return m.Op == message.TABLEDROP || m.Op == message.JOBDROP
}

// isAdministrative reports whether a request needs the role admin, and stands for something that a person has asked for.
func isAdministrative(m *message.Message) bool {
	switch m.Op {
	case message.SNAP, message.STORE: // steps of a snapshot, which ends with KEEP or RESTORE
		return false
	case message.MAP, message.RENEW, message.PEER, message.ANNOUNCE: // routine traffic of mapd, of empty nodes and of drills
		return false
	case message.CHANGE, message.PREPARE: // ordinary changes of data; returning here saves m.Needs from parsing their items
		return false
	case message.TRACE: // only the first request of a trace counts; it has no cursor, so its Run is 0
		var q trace.Query
		return json.Unmarshal(m.Data, &q) != nil || q.Run == 0
	case message.STEP: // it counts if it carries out a user's action, such as dropping a message
		var q stepping.Request
		return json.Unmarshal(m.Data, &q) != nil || q.Changes()
	case message.FAULT: // Size is the variant. Nodes exchange their faults routinely, and the injector logs any resulting change.
		return m.Size != message.FaultExchange || targetOf(m) != "" // an exchange counts only if it names a fault
	case message.NODEREMOVE: // Size is the variant; a poll only asks for the progress
		return m.Size != message.RemovePoll
	}
	return m.Op.Valid() && m.Needs() == message.Admin
}

// targetOf describes what a request acts on. It picks single fields, because Data as a whole may hold anything (AUDIT1).
// Depending on the operation, m.Value is a node or a data format, and m.Data is JSON or the plain ID or name of the target.
func targetOf(m *message.Message) string {
	var data struct {
		message.Schedule
		Name, ID, Fault string
		Company, Node   *uint64
		Undo            struct{ Undoes string }
	}
	_ = json.Unmarshal(m.Data, &data) // the reply reports invalid data, and some operations have no JSON

	switch m.Op {
	case message.DIE, message.REVIVE, message.PAUSE, message.RESUME, message.CORRUPT,
		message.NODEREMOVE, message.DISMISS, message.GONE:
		return fmt.Sprint("node ", m.Value)
	case message.MASTER:
		if q := m.MasterRequest(); !q.Clear {
			return fmt.Sprint("node ", q.Node)
		}
	case message.LEADER:
		return fmt.Sprintf("company %s, node %d", m.Company, m.Value)
	case message.RECOVER:
		if data.Company != nil && data.Node != nil {
			return fmt.Sprintf("company %d, node %d", *data.Company, *data.Node)
		}
	case message.UPGRADE:
		return fmt.Sprint("format ", m.Value)
	case message.FORGET, message.CHECK, message.JOBDROP:
		return string(m.Data[:min(len(m.Data), maxText)])
	case message.SCHEDULE:
		every := time.Duration(data.EveryMS) * time.Millisecond
		text := fmt.Sprintf("every %v, keep %d, to %s", every, data.Keep, data.To)
		return strings.TrimSuffix(text, ", to ") // if there is no destination
	case message.KEEP, message.RESTORE, message.TABLEADD, message.TABLEDROP, message.FAULT, message.HEAL:
		return cmp.Or(data.Name, data.ID, data.Undo.Undoes, data.Fault) // whichever of them the operation has
	}
	return ""
}
