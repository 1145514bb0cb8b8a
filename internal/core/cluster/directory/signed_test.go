package directory

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/snapshots/translog"
	"dmalloc/message"
)

func withSigned(nodes int) *State {
	return New(ring.Plan(message.Settings{Cluster: "c", Version: message.LatestFormat, Nodes: nodes, Replicas: 3, Memory: 1 << 30, RegisterReplicas: 4, Signed: true}, nil))
}

func signedBootMessage(t *testing.T, n message.Node, seed byte) *message.Message {
	key, err := translog.NewKey(translog.NodeName("c", n.ID), bytes.Repeat([]byte{seed}, translog.SeedSize))
	if err != nil {
		t.Fatal(err)
	}
	n.Signs = key.Public()
	m := message.New(message.BOOT)
	m.Data = message.JSON(n)
	return m
}

func keyStep(step uint64, w message.Writer) *message.Message {
	m := message.New(message.REGKEY)
	m.Value, m.Data = step, message.JSON(w)
	return m
}

// DIRECTORY17.
func TestSigners(t *testing.T) {
	s := withSigned(5)
	dismiss := func(id uint64) *message.Message {
		m := message.New(message.DISMISS)
		m.Value = id
		return m
	}
	for i, step := range []struct {
		m    *message.Message
		want message.Code
	}{
		{signedBootMessage(t, message.Node{ID: 2, Boot: 1}, 1), message.Done},
		{signedBootMessage(t, message.Node{ID: 2, Boot: 2}, 2), message.Corrupt},
		{regChangeMessage(0, 1, 2), message.InvalidArgument},
		{regChangeMessage(0, 1, 2, 3), message.Done}, {regDoneMessage(2), message.Done},
		{retireMessage(2, 1), message.Done}, {signedBootMessage(t, message.Node{ID: 2, Boot: 1, Incarnation: 1}, 2), message.Done}, {regDoneMessage(4), message.Done},
		{regChangeMessage(0, 1, 2, 3, 4), message.Done}, {regDoneMessage(6), message.Done},
		{dismiss(4), message.Done}, {dismiss(3), message.InvalidArgument},
	} {
		if r := apply(t, s, step.m); r.Code != step.want {
			t.Fatalf("step %d: %v %s", i, r.Code, r.Text)
		}
	}
	all := s.Current().Signers
	for i, want := range [][]uint64{{1}, {1}, {1, 5}, {1}, {1, 3, 7}, {5}} {
		if !slices.Equal(all[i].Epochs, want) {
			t.Errorf("member %s: %v, want %v", all[i].Member, all[i].Epochs, want)
		}
	}
	if none := (message.PublicKey{}); all[2].Key == none || all[5].Key == none || all[2].Key == all[5].Key {
		t.Errorf("the keys of node 2: %s and %s", all[2].Key, all[5].Key)
	}
}

// DIRECTORY18, and the life cycle of a node's key.
func TestWriters(t *testing.T) {
	s, node := withSigned(4), message.NodeID(1)
	ann, first, second := message.Writer{Key: message.PublicKey{1}}, message.Writer{Key: message.PublicKey{2}, Node: &node}, message.Writer{Key: message.PublicKey{3}, Node: &node}
	for i, step := range []struct {
		m          *message.Message
		want       message.Code
		open, shut int
		epoch      uint64
	}{
		{keyStep(message.KeyRegister, message.Writer{}), message.InvalidArgument, 0, 0, 1},
		{keyStep(9, ann), message.InvalidArgument, 0, 0, 1},
		{keyStep(message.KeyRegister, ann), message.Done, 1, 0, 1},
		{keyStep(message.KeyBan, ann), message.Done, 0, 1, 2},
		{keyStep(message.KeyBan, ann), message.Done, 0, 1, 2},
		{keyStep(message.KeyUnregister, ann), message.Done, 0, 1, 2}, // leaving does not lift the ban
		{keyStep(message.KeyRegister, ann), message.Done, 0, 1, 2},
		{keyStep(message.KeyUnban, ann), message.Done, 1, 0, 2},
		{keyStep(message.KeyUnregister, ann), message.Done, 0, 0, 2},
		{keyStep(message.KeyRegister, first), message.Done, 1, 0, 2},
		{keyStep(message.KeyRegister, second), message.Done, 1, 0, 2},
		{keyStep(message.KeyBan, second), message.Done, 0, 1, 3},
		{keyStep(message.KeyRegister, first), message.Forbidden, 0, 1, 3}, // nor does a node's restart
	} {
		r := apply(t, s, step.m)
		if open, shut := countWriters(s.Current()); r.Code != step.want || open != step.open || shut != step.shut || s.Current().Registers.Epoch != step.epoch {
			t.Fatalf("step %d: %v %s; now %+v in epoch %d", i, r.Code, r.Text, s.Current().Writers, s.Current().Registers.Epoch)
		}
	}
	if r := apply(t, withRegisters(), keyStep(message.KeyRegister, ann)); r.Code != message.Unsupported {
		t.Errorf("plain registers: %v", r.Code)
	}
}

func TestAFullListLosesItsOldestClient(t *testing.T) {
	d, node := withSigned(4).Current(), message.NodeID(0)
	d.Writers = make([]message.Writer, message.MaxWriters+1)
	for i := range d.Writers {
		binary.BigEndian.PutUint16(d.Writers[i].Key[:], uint16(i+1))
	}
	d.Writers[0].ShutOut, d.Writers[1].Node = true, &node
	s, last := New(d), message.Writer{Key: message.PublicKey{31: 1}}
	apply(t, s, keyStep(message.KeyRegister, last))
	if want := append(slices.Delete(d.Writers, 2, 3), last); !slices.Equal(s.Current().Writers, want) {
		t.Errorf("%d writers, beginning with %+v", len(s.Current().Writers), s.Current().Writers[:3])
	}
}
