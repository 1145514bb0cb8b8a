package faults

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dmalloc/message"
)

func TestParse(t *testing.T) {
	for words, want := range map[string]Fault{
		"partition 0,1|2,3,4":   {Kind: Partition, Groups: [][]message.NodeID{{0, 1}, {2, 3, 4}}},
		"partition 3,1|2|0":     {Kind: Partition, Groups: [][]message.NodeID{{1, 3}, {2}, {0}}},
		"partition 3,1":         {Kind: Partition, Groups: [][]message.NodeID{{1, 3}, {0, 2, 4}}},
		"partition 0>1":         {Kind: OneWay, Groups: [][]message.NodeID{{0}, {1}}},
		"partition 4,0>1":       {Kind: OneWay, Groups: [][]message.NodeID{{0, 4}, {1}}},
		"slow 0 1 50ms":         {Kind: Slow, Node: 0, Other: 1, By: 50 * time.Millisecond},
		"slow  4\t1 1m":         {Kind: Slow, Node: 4, Other: 1, By: time.Minute},
		"drop 0 1 10%":          {Kind: Drop, Node: 0, Other: 1, Loss: 10},
		"drop 0 1 0.5%":         {Kind: Drop, Node: 0, Other: 1, Loss: 0.5},
		"drop 0 1 100%":         {Kind: Drop, Node: 0, Other: 1, Loss: 100},
		"disk full 2":           {Kind: DiskFull, Node: 2},
		"disk slow 2 100ms":     {Kind: DiskSlow, Node: 2, By: 100 * time.Millisecond},
		"clock 2 +2s":           {Kind: Clock, Node: 2, By: 2 * time.Second},
		"clock 2 -1500ms":       {Kind: Clock, Node: 2, By: -1500 * time.Millisecond},
		"clock 2 24h":           {Kind: Clock, Node: 2, By: MaxClock},
		"slow 0 1 1.5s":         {Kind: Slow, Other: 1, By: 1500 * time.Millisecond},
		"disk slow 0 1ns":       {Kind: DiskSlow, By: 1},
		"drop 0 1 0.000000001%": {Kind: Drop, Other: 1, Loss: 1e-9},
	} {
		got, err := Parse(strings.Fields(words), 5)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v; want %+v", words, got, err, want)
		}
	}
}

// Each error is one line that says what is wrong and what to do.
func TestParseRefuses(t *testing.T) {
	for _, bad := range []struct {
		words string
		code  message.Code
		says  string
	}{
		{"", message.InvalidArgument, "no fault specified: expected one of partition A,B|C,D; slow A B DURATION"},
		{"burn 1", message.InvalidArgument, `unknown fault "burn": expected one of partition`},
		{"partition", message.InvalidArgument, "wrong number of arguments for partition: expected 1, got 0; usage: partition A,B|C,D, for example partition 0,1|2,3,4 or partition 0>1"},
		{"partition 0 | 1", message.InvalidArgument, "expected 1, got 3"},
		{"partition 0,1,2,3,4", message.InvalidArgument, `invalid partition "0,1,2,3,4": its only group has all the nodes`},
		{"partition 0|", message.InvalidArgument, `invalid partition "0|": a group or a node ID is empty`},
		{"partition 0,,1|2", message.InvalidArgument, "a group or a node ID is empty"},
		{"partition >", message.InvalidArgument, "a group or a node ID is empty"},
		{"partition 0|0", message.InvalidArgument, "node 0 is listed twice; a node can be in only one group"},
		{"partition 0,1|1", message.InvalidArgument, "node 1 is listed twice"},
		{"partition 0>1>2", message.InvalidArgument, "use either A>B (one direction) or A|B (both directions)"},
		{"partition 0>1|2", message.InvalidArgument, "use either A>B"},
		{"partition 0|5", message.NoSuchNode, `node "5" does not exist: the cluster has 5 nodes, numbered from 0`},
		{"partition 0|a", message.InvalidArgument, `invalid node "a": expected a node ID`},
		{"partition 0|-1", message.InvalidArgument, `invalid node "-1"`},
		{"slow 0 1", message.InvalidArgument, "for slow: expected 3, got 2; usage: slow A B DURATION, for example slow 0 1 50ms"},
		{"slow 0 0 5ms", message.InvalidArgument, "both ends of the link are node 0; specify two different nodes"},
		{"slow 0 1 50", message.InvalidArgument, `invalid duration "50": expected a number with a unit, such as 50ms`},
		{"slow 0 1 0s", message.InvalidArgument, "invalid delay 0s: it must be positive"},
		{"slow 0 1 -1s", message.InvalidArgument, "invalid delay -1s: it must be positive"},
		{"slow 0 1 61s", message.InvalidArgument, "the delay is 1m1s, but the limit is 1m0s"},
		{"slow 99999999999999999999 1 1s", message.NoSuchNode, "does not exist"},
		{"drop 0 1 10", message.InvalidArgument, `invalid loss rate "10" for messages: expected a percentage such as 10%`},
		{"drop 0 1 x%", message.InvalidArgument, "expected a percentage"},
		{"drop 0 1 NaN%", message.InvalidArgument, "expected a percentage"},
		{"drop 0 1 Inf%", message.InvalidArgument, "at most 100%"},
		{"drop 0 1 0%", message.InvalidArgument, "greater than 0% and at most 100%"},
		{"drop 0 1 101%", message.InvalidArgument, "at most 100%"},
		{"drop 1 1 10%", message.InvalidArgument, "both ends of the link are node 1"},
		{"disk", message.InvalidArgument, "expected full or slow after disk, but got nothing; use `disk full NODE` or `disk slow NODE DURATION`"},
		{"disk burnt 1", message.InvalidArgument, `expected full or slow after disk, but got "burnt"`},
		{"disk full", message.InvalidArgument, "for disk full: expected 1, got 0; usage: disk full NODE, for example disk full 2"},
		{"disk full 5", message.NoSuchNode, "does not exist"},
		{"disk slow 1", message.InvalidArgument, "for disk slow: expected 2, got 1"},
		{"disk slow 1 0ms", message.InvalidArgument, "must be positive"},
		{"clock 1", message.InvalidArgument, "for clock: expected 2, got 1"},
		{"clock 1 0s", message.InvalidArgument, "the clock offset must not be 0"},
		{"clock 1 25h", message.InvalidArgument, "the clock offset is 25h0m0s, but the limit is 24h0m0s"},
		{"clock 1 -25h", message.InvalidArgument, "the clock offset is -25h0m0s, but the limit is"},
		{"clock 1 soon", message.InvalidArgument, `invalid clock offset "soon": expected a signed number`},
		{"clock 1 +2s \x1b[2J", message.InvalidArgument, "expected 2, got 3"},
		{"\x1b[2J", message.InvalidArgument, `unknown fault "\x1b[2J"`},
	} {
		f, err := Parse(strings.Fields(bad.words), 5)
		var e *message.Error
		switch {
		case !errors.As(err, &e) || e.Code != bad.code || !strings.Contains(err.Error(), bad.says):
			t.Errorf("%q: %+v, %v; want %s: %s", bad.words, f, err, bad.code, bad.says)
		case strings.ContainsAny(err.Error(), "\n\x1b"):
			t.Errorf("%q: %q is more than a line of text", bad.words, err)
		}
	}
	if _, err := Parse([]string{"disk", "full", "0"}, 0); message.CodeOf(err) != message.NoSuchNode {
		t.Errorf("a node of an empty cluster: %v", err)
	}
}

// anyFault draws a fault that Parse could have made.
func anyFault(t *rapid.T, nodes int) Fault {
	node := func(name string) message.NodeID {
		return message.NodeID(rapid.IntRange(0, nodes-1).Draw(t, name))
	}
	f := Fault{Kind: Kind(rapid.IntRange(1, int(kindEnd)-1).Draw(t, "kind"))}
	switch f.Kind {
	case Partition, OneWay:
		groups := 2
		if f.Kind == Partition {
			groups = rapid.IntRange(2, min(4, nodes)).Draw(t, "groups")
		}
		f.Groups = make([][]message.NodeID, groups)
		for n := range nodes { // the first ones in order, so that no group is empty
			g := n
			if n >= groups {
				g = rapid.IntRange(0, groups).Draw(t, "group")
			}
			if g < groups {
				f.Groups[g] = append(f.Groups[g], message.NodeID(n))
			}
		}
	case Slow, Drop:
		f.Node = node("node")
		f.Other = (f.Node + 1 + message.NodeID(rapid.IntRange(0, nodes-2).Draw(t, "other"))) % message.NodeID(nodes)
	case Hold:
		f.Company = message.CompanyID(rapid.IntRange(0, message.MaxCompany).Draw(t, "company"))
	default:
		f.Node = node("node")
	}
	switch f.Kind {
	case Slow, DiskSlow:
		f.By = time.Duration(rapid.Int64Range(1, int64(MaxDelay)).Draw(t, "by"))
	case Clock:
		f.By = time.Duration(rapid.Int64Range(1, int64(MaxClock)).Draw(t, "by"))
		if rapid.Bool().Draw(t, "slow") {
			f.By = -f.By
		}
	case Lying:
		f.Lie = Lie(rapid.IntRange(1, len(Lies())).Draw(t, "lie"))
	case Drop, DropReplies:
		f.Loss = rapid.Float64Range(1e-6, 100).Draw(t, "loss")
	}
	return f
}

// FAULT1
func TestStringParseRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := rapid.IntRange(2, 9).Draw(t, "nodes")
		f := anyFault(t, nodes)
		got, err := Parse(strings.Fields(f.String()), nodes)
		if err != nil || !reflect.DeepEqual(got, f) {
			t.Fatalf("%s: %+v, %v; want %+v", f, got, err, f)
		}
	})
}

func FuzzParse(f *testing.F) {
	for _, form := range forms() {
		f.Add(form.example, 5)
	}
	f.Add("partition 0>1|2,,", 3)
	f.Fuzz(func(t *testing.T, line string, nodes int) {
		fault, err := Parse(strings.Fields(line), nodes)
		if err != nil {
			if message.CodeOf(err) == message.Internal || strings.ContainsRune(err.Error(), '\n') {
				t.Fatalf("%q: %v", line, err)
			}
			return
		}
		again, err := Parse(strings.Fields(fault.String()), nodes)
		if err != nil || !reflect.DeepEqual(again, fault) {
			t.Fatalf("%q is %s, which is %+v, %v", line, fault, again, err)
		}
	})
}

// Every kind has a name and a command syntax.
func TestEveryKindHasASyntax(t *testing.T) {
	made := map[Kind]bool{}
	for _, form := range forms() {
		for _, example := range strings.Split(form.example, " or ") {
			f, err := Parse(strings.Fields(example), 5)
			if err != nil {
				t.Errorf("the example %q: %v", example, err)
			}
			made[f.Kind] = true
		}
	}
	for k := Kind(1); k < kindEnd; k++ {
		if !made[k] || strings.HasPrefix(k.String(), "kind_") {
			t.Errorf("no form makes %s", k)
		}
	}
	if s := (Fault{Kind: kindEnd}).String(); s != "kind_11" {
		t.Errorf("an unknown kind prints as %q", s)
	}
}
