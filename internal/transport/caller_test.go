package transport

import (
	"testing"

	"dmalloc/internal/transport/auth"
	"dmalloc/message"
)

// TRANSPORT17
func TestCallerOfARequest(t *testing.T) {
	const (
		nobody, admin = message.AnyCaller, message.AdminCaller
		client, node  = message.NoNode, message.NodeID(1)
	)
	ann, bob := message.UnixCaller(1000), message.UnixCaller(1001)
	open, guarded := new(Transport), &Transport{cfg: Config{Guard: new(auth.Guard)}}

	for _, c := range []struct {
		name               string
		t                  *Transport
		peer               message.NodeID
		role               Role
		op                 message.Op
		user, stated, want message.Caller
	}{
		{"an admin", guarded, client, RoleClient, message.READ, nobody, nobody, admin},
		{"a relayed admin", guarded, node, RoleClient, message.READ, nobody, nobody, admin},
		{"a writer who claims more", guarded, client, RoleWriter, message.MAP, nobody, admin, nobody},
		{"a relayed reader who claims more", guarded, node, RoleReader, message.READ, nobody, admin, nobody},
		{"a node for itself", guarded, node, RoleNode, message.READ, nobody, nobody, nobody},
		{"a node for an admin", guarded, node, RoleNode, message.READ, nobody, admin, admin},
		{"the node's own user", open, client, RoleClient, message.READ, admin, nobody, admin},
		{"another user who claims more", open, client, RoleClient, message.READ, ann, admin, ann},
		{"another user's mapd", open, client, RoleClient, message.MAP, ann, nobody, ann},
		{"a client on another host", open, client, RoleClient, message.READ, nobody, admin, nobody},
		{"a mapd on another host", open, client, RoleClient, message.MAP, nobody, nobody, admin},
		{"a relayed user", open, node, RoleClient, message.READ, admin, ann, ann},
		{"a client that an older node has relayed", open, node, RoleClient, message.READ, admin, nobody, nobody},
		{"another user's node for that user", open, node, RoleNode, message.READ, ann, admin, ann},
		{"another user's node for a third user", open, node, RoleNode, message.READ, ann, bob, bob},
	} {
		m := &message.Message{Op: c.op, Value: message.MapJoin, Caller: c.stated}
		if got := (&conn{t: c.t, node: c.peer, user: c.user}).callerOf(c.role, m); got != c.want {
			t.Errorf("%s: the caller is %d, want %d", c.name, got, c.want)
		}
	}
}

func TestRelayStatesTheCaller(t *testing.T) {
	ann := message.UnixCaller(1000)
	forged := message.New(message.READ)
	forged.Caller = message.AdminCaller
	payload, err := forged.Append(nil)
	if err != nil {
		t.Fatal(err)
	}

	m, err := message.Decode((&conn{t: &Transport{}, node: message.NoNode, user: ann}).withCaller(payload))
	if err != nil || m.Caller != ann {
		t.Errorf("the relayed request is %+v, %v, want the caller %d", m, err, ann)
	}
}
