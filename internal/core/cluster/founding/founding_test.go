package founding

import (
	"strings"
	"testing"

	"dmalloc/message"
)

var peers = []string{"a:7000", "b:7000", "c:7000"}

func empty(nonce uint64) *Report {
	return &Report{Nonce: nonce, Peers: peers, Settings: message.Settings{Nodes: 3, Replicas: 3, Memory: 1 << 30}}
}

var record = newRecord(empty(1).Settings, survey(empty(1), empty(2), empty(3)))

func member(id message.NodeID, known ...message.Node) *Report {
	return &Report{Cluster: record.Settings.Cluster, Node: message.Node{ID: id, Boot: 1}, Record: &record, Known: known}
}

func survey(reports ...*Report) (s Survey) {
	for i, r := range reports {
		s = append(s, Answer{Address: peers[i], Report: r, Failure: "connection refused"})
	}
	return s
}

func with(r *Report, change func(*Report)) *Report {
	change(r)
	return r
}

func TestNext(t *testing.T) {
	for name, c := range map[string]struct {
		now      Survey // as host b, with nonce 2, sees it
		action   Action
		conflict bool
		says     string
	}{
		"a majority is not enough":  {survey(empty(1), empty(2), nil), Wait, false, "no reply from c:7000 (connection refused)"},
		"only the first one founds": {survey(empty(1), empty(2), empty(3)), Wait, false, "waiting for the node at a:7000 to create"},
		"other memory":              {survey(empty(1), empty(2), with(empty(3), func(r *Report) { r.Settings.Memory = 64 << 20 })), Wait, true, "c:7000 has --memory 64MiB, but this node has 1GiB"},
		"other peers":               {survey(with(empty(1), func(r *Report) { r.Peers = peers[:2] }), empty(2), nil), Wait, true, "a:7000 has --peers a:7000,b:7000, but"},
		"a cloned disk":             {survey(empty(1), empty(2), empty(1)), Wait, true, "copies of one data directory"},
		"its address is taken":      {survey(member(0), member(1), member(2)), Wait, true, "leads to another node"},
		"its address is wrong":      {survey(member(0), nil, member(2)), Wait, false, "cannot reach itself"},
		"two clusters":              {survey(member(0), empty(2), with(member(2), func(r *Report) { r.Cluster = "other" })), Wait, true, "belongs to cluster other"},
		"interrupted":               {survey(member(0), empty(2), nil), Adopt, false, ""},
		"an old copy":               {survey(member(0, message.Node{ID: 1, Boot: 1}), empty(2), nil), Join, false, ""},
	} {
		s := Next(*empty(2), peers[1], c.now)
		if s.Action != c.action || s.Conflict != c.conflict || !strings.Contains(s.Why, c.says) || s.Action == Adopt && s.ID != 1 {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

func TestClaim(t *testing.T) {
	at := func(addresses ...string) *message.Directory {
		d := &message.Directory{}
		for i, a := range addresses {
			d.Nodes = append(d.Nodes, message.Node{ID: message.NodeID(i), Address: a, Boot: 1})
		}
		return d
	}
	removed, admitted := at(peers...), at("a:7000", "b:7000", "c:7000", "")
	removed.Nodes[1].Gone = true
	admitted.Nodes[3] = message.Node{ID: 3, Key: 9}
	up := survey(member(0), empty(9), member(2))
	for name, c := range map[string]struct {
		now   Survey // as host b, with nonce 9, sees it
		d     *message.Directory
		id    message.NodeID
		waits bool
	}{
		"a lost disk":                    {up, at(peers...), 1, false},
		"lost before its first start":    {up, at("a:7000", "", "c:7000"), 1, false},
		"another member is down":         {survey(member(0), empty(9), nil), at(peers...), 1, false},
		"a new address":                  {up, at("a:7000", "x:7000", "c:7000"), message.NoNode, false},
		"the address of a removed node":  {up, removed, message.NoNode, false},
		"the member answers elsewhere":   {survey(member(0), empty(9), member(1)), at(peers...), message.NoNode, false},
		"the member may be elsewhere":    {survey(member(0), empty(9), nil), at("a:7000", "b:7000", "x:7000"), message.NoNode, true},
		"admitted, and then interrupted": {up, admitted, message.NoNode, false},
	} {
		if id, wait := Claim(*empty(9), peers[1], c.now, &record, c.d); id != c.id || (wait != "") != c.waits {
			t.Errorf("%s: node %s, %q", name, id, wait)
		}
	}
}
