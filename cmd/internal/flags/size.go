package flags

import "dmalloc/message"

// Size is a flag that takes 100, 4k or 1GiB.
type Size uint64

func (s *Size) String() string { return message.FormatSize(uint64(*s)) }

func (s *Size) Type() string { return "size" }

func (s *Size) Set(text string) error {
	n, err := message.ParseSize(text)
	*s = Size(n)
	return err
}
