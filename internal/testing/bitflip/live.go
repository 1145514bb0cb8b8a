package bitflip

// Live flips the bits of mask in a value that a running node also reads. A fault of the RAM takes no lock, so the race detector is
// not told of this write. It still checks every access that the node makes.
//
//go:norace
func Live[T ~uint8 | ~uint64](value *T, mask T) {
	*value ^= mask
}
