package image

import "io"

// IsFile reports whether r begins as a snapshot file of any version does. It does not check the rest.
func IsFile(r io.Reader) bool {
	head := make([]byte, len(fileMagic))
	_, err := io.ReadFull(r, head)
	return err == nil && string(head) == fileMagic
}
