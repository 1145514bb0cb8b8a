package integrity

import "testing"

type sample struct {
	flag   bool
	number int32
	text   string
	bytes  []byte
	id     [4]byte
	next   *sample
	list   []sample
	byKey  map[uint8][2]byte
}

func newSample() *sample {
	return &sample{
		text:  "longer than a word",
		bytes: []byte("bytes"),
		next:  &sample{},
		list:  []sample{{text: "a"}, {text: "b"}},
		byKey: map[uint8][2]byte{1: {1}, 2: {2}, 3: {3}},
	}
}

func TestDeepSumCoversEveryPart(t *testing.T) {
	changes := map[string]func(*sample){
		"nothing":         func(*sample) {},
		"a bool":          func(s *sample) { s.flag = true },
		"a number":        func(s *sample) { s.number = -1 },
		"a string's end":  func(s *sample) { s.text = "longer than a wore" },
		"a byte":          func(s *sample) { s.bytes[4] ^= 1 },
		"an array":        func(s *sample) { s.id[3] ^= 0x80 },
		"a pointer":       func(s *sample) { s.next = nil },
		"a referent":      func(s *sample) { s.next.number = 1 },
		"a length":        func(s *sample) { s.list = s.list[:1] },
		"an order":        func(s *sample) { s.list[0], s.list[1] = s.list[1], s.list[0] },
		"a value in maps": func(s *sample) { s.byKey[2] = [2]byte{2, 1} },
		"a key":           func(s *sample) { s.byKey = map[uint8][2]byte{1: {1}, 2: {2}, 7: {3}} },
	}
	for what, change := range changes {
		s := newSample()
		change(s)
		if same := DeepSum(s) == DeepSum(newSample()); same != (what == "nothing") {
			t.Errorf("after a change of %s, the sums are equal: %v", what, same)
		}
	}
}
