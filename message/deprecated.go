package message

// Deprecated: Use [AcksDefault].
const AcksAsSet = AcksDefault
