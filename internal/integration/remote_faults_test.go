package integration_test

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// at returns the site as a client of another node sees it.
func (x *site) at(id message.NodeID) *site { return &site{Cluster: x.Cluster, t: x.t, id: id} }

// other returns the site at the first node that runs, apart from except.
func (x *site) other(except message.NodeID) *site {
	id := message.NodeID(0)
	for id == except || x.Nodes[id] == nil {
		id++
	}
	return x.at(id)
}

// A site of three nodes and its headquarters edit the same documents, while the node that sends them is cut off from the others, and dies, and headquarters
// cannot be reached. Both become equal, and have each entry once. MIRROR1, MIRROR2
func TestRemoteFaults(t *testing.T) {
	slow.Skip(t)
	testcluster.Run(t, func(t *testing.T) {
		hq := newSite(t, nil)
		if _, err := hq.Heap().MakeNamespace(t.Context(), "shop", message.Pager{}); err != nil {
			t.Fatal(err)
		}
		f := startSite(t, 3, hq, []message.PagerHost{{Address: hq.http}})
		remote := message.Pager{Kind: "remote", Options: message.JSON(client.Remote{URL: "http://" + hq.http})}
		if _, err := f.other(message.NoNode).Heap().MakeNamespace(t.Context(), "shop", remote); err != nil {
			t.Fatal(err)
		}
		const list = "shop/list"
		var here, there []string // entries that were added
		add := func(s *site, id string) {
			t.Helper()
			s.add(list, id)
			if s == hq {
				there = append(there, id)
			} else {
				here = append(here, id)
			}
		}
		same := func(at *site) {
			t.Helper()
			want := strings.Join(append(slices.Clone(here), there...), " ")
			hq.shows(list, want)
			at.shows(list, want)
		}
		add(hq, "hq1")
		add(f.other(message.NoNode), "site1")
		same(f.other(message.NoNode))

		first := leaderOf(f.Cluster, list).Status().ID
		f.Isolate(first, true) // it goes on to send for a while, and so does the next leader
		add(f.other(first), "cut")
		add(hq, "hq2")
		same(f.other(first))
		f.Isolate(first, false)
		add(f.other(message.NoNode), "healed")

		second := leaderOf(f.Cluster, list).Status().ID
		hq.stop()
		add(f.other(message.NoNode), "alone")
		f.Stop(second)
		add(f.other(message.NoNode), "orphan")
		hq.start()
		add(hq, "hq3")
		same(f.other(message.NoNode))

		f.at(second).start()
		add(f.other(message.NoNode), "last")
		same(f.at(second))
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		one, _, err := hq.Heap().Document(ctx, list)
		two, _, err2 := f.Nodes[second].Heap().Document(ctx, list)
		if err := cmp.Or(err, err2); err != nil {
			t.Fatal(err)
		}
		if len(one.Entries) != len(here)+len(there) || client.DocumentHash(one) != client.DocumentHash(two) {
			t.Errorf("headquarters have %v, the site has %v", one.Entries, two.Entries)
		}
	})
}
