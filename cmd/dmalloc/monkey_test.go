package main

import (
	"strings"
	"testing"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// The monkey rejects faults that it does not support, and suggests only those that it does.
func TestMonkeyRefusesInvalidFaults(t *testing.T) {
	for faults, want := range map[string]string{
		"kil":         `unknown fault kind "kil"; did you mean kill? choose from kill,pause,partition,oneway,slow,drop,disk-slow`,
		"kill,,pause": `unknown fault kind ""; choose from kill,pause`,
		"wipe":        "does not inject wipe, because it runs while the cluster is in use; choose from kill,pause,partition,oneway,slow,drop,disk-slow,memory, or run a drill",
		"kill:0":      `invalid weight in "kill:0"`,
	} {
		_, err := planMonkeyFaults(message.MonkeyRequest{EveryMS: 1000, Faults: faults}, 0, health.Report{})
		if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", faults, err)
		}
	}
}

// A flip has its own seed, so that the monkey's script replays it.
func TestMonkeyPlansFlips(t *testing.T) {
	r := health.Report{Nodes: make([]health.Node, 3), Companies: make([]health.Company, 4)}
	r.Cluster.Replicas = 3
	planned, err := planMonkeyFaults(message.MonkeyRequest{EveryMS: 1000, Seed: 7, Faults: "memory"}, 0, r)
	if err != nil || len(planned) == 0 {
		t.Fatal(planned, err)
	}
	for _, p := range planned {
		if p.Kind != "memory" || p.Seed == 0 || p.Duration != monkeyFlipTime/2 {
			t.Errorf("%+v", p)
		}
	}
}
