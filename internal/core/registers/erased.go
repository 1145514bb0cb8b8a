package registers

import "dmalloc/message"

// Tombstone is the value of a user's register that a restore has erased. A replica cannot simply delete the register, because a
// replica that has missed the deletion would bring the old value back. So an erasure is a write with a greater tag. The protocol
// replicates, signs and moves it like any other, and only readers tell it apart.
//
// It is a reserved value, and not a flag, because a signed register has no field left that both its certificate covers and a
// released client accepts. The random digits keep it from matching anything that was stored before it was reserved.
const Tombstone = "erased by a dmalloc restore 6f1c9be04a7d52e38c05d7a1f49b236e"

// FirstErasingFormat is the first data format in which every node recognizes a Tombstone.
const FirstErasingFormat = 10

// IsErased reports whether value marks the register as erased.
func IsErased(id message.RegisterID, value []byte) bool {
	return id.Space == message.UserSpace && string(value) == Tombstone
}
