package bitflip

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
)

type link struct {
	flag bool
	next *link
}

type sample struct {
	bytes  []byte
	text   string
	ring   *link
	counts map[uint16]uint32
	hidden *[100]byte
}

func newSample() *sample {
	first := &link{flag: true}
	first.next = &link{next: first}
	return &sample{make([]byte, 3, 8), strings.Clone("text"), first, map[uint16]uint32{1: 10, 7: 70}, new([100]byte)}
}

func TestRegionsCoverTheMemoryOnce(t *testing.T) {
	got := map[string]int{}
	for r := range Regions(newSample(), ".hidden") {
		got[fmt.Sprint(r.Path, " ", r.Kind)] += r.Size
	}
	want := map[string]int{
		".bytes pointer": 8, ".bytes length": 16, ".bytes data": 3, ".bytes unused": 5,
		".text pointer": 8, ".text length": 8, ".text data": 4,
		".ring pointer": 8, ".ring.flag data": 2, ".ring unused": 14, ".ring.next pointer": 16,
		".counts pointer": 8, ".counts[key] data": 4, ".counts data": 8,
	}
	if !maps.Equal(got, want) {
		t.Errorf("bytes by region:\n%v, want\n%v", got, want)
	}
}

func TestASecondFlipUndoesTheFirst(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	s := newSample()
	for range 200 {
		r, bit, _ := Pick(random, Regions(s, ".hidden", ".ring"), func(r Region) bool { return r.Kind == Data })
		if !r.Flip(bit) || reflect.DeepEqual(s, newSample()) {
			t.Fatalf("bit %d of %s changes nothing", bit, r.Path)
		}
		if r.Flip(bit); !reflect.DeepEqual(s, newSample()) {
			t.Fatalf("two flips of bit %d of %s leave %v", bit, r.Path, s)
		}
	}
}

func TestConstantsCannotBeFlipped(t *testing.T) {
	text := "a constant"
	for r := range Regions(&text) {
		if r.Kind == Data && r.Flip(0) {
			t.Errorf("the constant is now %q", text)
		}
	}
}
